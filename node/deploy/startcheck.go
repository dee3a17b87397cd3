package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
)

const (
	// checkNodes is how many nodes a start check tries.
	checkNodes = 5
	// checkSearchTime ends the search for a node after a failed start. A missing dependency fails quickly, but
	// a program that hangs would use its whole start timeout on each node.
	checkSearchTime = 30 * time.Second
	// checkMemoryWait is how long a check waits for memory on the first node, after no node could try at once.
	checkMemoryWait = 30 * time.Second
)

// startRequest asks a node to start a version, which need not be committed yet.
type startRequest struct {
	Key   state.VersionKey
	Nonce uint64
	// Config is an encoded VersionConfig.
	Config []byte
	// Base, if set, replaces the version's managed runtime in a check, whose instance then stops.
	Base *runtimes.Base
	// MemoryWait is how long a check may wait for memory.
	MemoryWait time.Duration
	// Instances is how many a warm-up wants.
	Instances int
}

func newStartRequest(ver *state.Version) startRequest {
	config, _ := proto.Marshal(ver.Config) // it was encoded for its nonce, or decoded from the log
	return startRequest{Key: ver.Key, Nonce: ver.Nonce, Config: config}
}

// Checked is the result of a start check that has passed. It is meant for the client.
type Checked struct {
	// Warnings names a node on which the version failed, or says that no node was there to try it.
	Warnings []string
	Proposal []wire.ProposedSetting
	// Database is [executor.Started.Database].
	Database string
	// Tasks is [executor.Executor.Tasks], if Listed is set.
	Tasks  []byte
	Listed bool
}

// CheckStart starts an instance of a version on one of the able nodes. It prefers the node that will get the
// first call. view must contain the version, which need not be committed. If the version does not start, the error
// is a [*StartCheckError]. A version with a node selector passes with a warning while none of those nodes is up.
func (s *Instances) CheckStart(ctx context.Context, view *state.View, ver *state.Version, able []*state.Member) (none Checked, _ error) {
	if runtimeinfo.Of(ver.Config.GetRuntime()).Code == runtimeinfo.Site {
		return none, nil
	}
	switch result := s.startOnAny(ctx, view, ver, able, nil); {
	case result.broken():
		lines := append([]string{"nothing was deployed, because the new version " + result.failure}, result.advice...)
		return none, &StartCheckError{strings.Join(lines, "\n"), result.proposal}
	case result.failure != "":
		return Checked{append(result.advice, "it started on another node, but "+result.failure), result.proposal, result.database, result.tasks, result.listed}, nil
	case result.started:
		return Checked{result.advice, result.proposal, result.database, result.tasks, result.listed}, nil
	case s.Cluster.Stopping(s.Cluster.ID()):
		return none, plugins.ErrDraining // the client tries another node
	case result.absent:
		return Checked{Warnings: unchecked(ver.Config)}, nil
	default:
		return none, errdefs.New(ErrNoNode,
			fmt.Sprintf("no node can start the new version now (%s); --no-check deploys it anyway", result.obstacle))
	}
}

// unchecked returns the warning for a version that waits for a node.
func unchecked(cfg *clusterpb.VersionConfig) []string {
	return []string{"no node with " + state.Selector(cfg) + " is up, so its start was not checked; " +
		"until one joins, its asynchronous calls and events wait, and other calls fail"}
}

// startResult is the outcome of a search for a node on which a version starts.
type startResult struct {
	started  bool
	absent   bool                   // the version has a node selector, and none of its nodes is up
	failure  string                 // describes the first start that failed, if one did
	obstacle string                 // says why the last node could not try
	proposal []wire.ProposedSetting // of the last node that has tried
	advice   []string               // likewise
	database string                 // likewise
	tasks    []byte                 // likewise, if listed is set
	listed   bool
}

func (r startResult) broken() bool { return !r.started && r.failure != "" }

// startOnAny tries one node after another. patched, if not nil, replaces the version's managed runtime.
func (s *Instances) startOnAny(ctx context.Context, view *state.View, ver *state.Version, able []*state.Member, patched *clusterpb.Runtime) startResult {
	return s.search(ctx, view, ver, able, patched, s.check.Ask)
}

// startFunc asks a node to start a version, and returns as checkHere does.
type startFunc func(context.Context, state.NodeID, startRequest) (failure string, _ error)

func (s *Instances) search(ctx context.Context, view *state.View, ver *state.Version, able []*state.Member, patched *clusterpb.Runtime, start startFunc) (result startResult) {
	if s.allAbsent(ver, able) {
		return startResult{absent: true, obstacle: "no node with " + state.Selector(ver.Config) + " is up"}
	}
	ctx, cancel := context.WithTimeout(ctx, executor.LongestPreparation+executor.LongestStart(time.Duration(ver.Config.GetStartTimeoutMs())*time.Millisecond))
	defer cancel()
	runners := s.runners(view, ver)
	rank := func(m *state.Member) int {
		i := slices.Index(runners, m.ID)
		switch {
		case !s.Cluster.Alive(m.ID):
			return len(runners) + 3
		case s.Cluster.Draining(m.ID):
			return len(runners) + 2
		case m.Ephemeral(): // one that has just vanished would hold up the deploy
			return len(runners) + 1
		case i >= 0:
			return i
		}
		return len(runners)
	}
	able = slices.SortedStableFunc(slices.Values(able), func(a, b *state.Member) int { return cmp.Compare(rank(a), rank(b)) })
	able = able[:min(len(able), checkNodes)]
	begun := time.Now()
	present := slices.Clone(able)
	for i, m := range append(able, able[0]) { // the first node gets a second try, which may wait for memory
		req := newStartRequest(ver)
		again := i == len(able)
		explained := len(result.proposal) > 0 // another node would prepare the code, only to fail in the same way
		enough := again || explained || time.Since(begun) > checkSearchTime
		if result.broken() && enough {
			break
		}
		if again {
			req.MemoryWait = checkMemoryWait
		}
		if base, fits := invoke.BaseOn(m, patched); fits {
			req.Base = &base
		} else if patched != nil {
			result.obstacle = m.Name + ": the image is not for " + m.Arch
			continue
		}
		endLoan := s.Lend(m.ID, ver)
		defer endLoan()
		failure, err := start(ctx, m.ID, req)
		if m.Ephemeral() && errors.Is(err, cluster.ErrUnreachable) { // gossip takes some seconds to notice
			present = slices.DeleteFunc(present, func(other *state.Member) bool { return other == m })
		}
		if err == nil && patched == nil {
			result.proposal, _ = s.proposal.Ask(ctx, m.ID, ver.Nonce) // the check counts without it
			result.advice, _ = s.advice.Ask(ctx, m.ID, ver.Nonce)
			result.database, _ = s.database.Ask(ctx, m.ID, ver.Nonce) // an older node cannot tell
			var unlisted error
			result.tasks, unlisted = s.tasks.Ask(ctx, m.ID, ver.Nonce)
			result.listed = unlisted == nil
		}
		switch {
		case failure != "":
			result.failure = cmp.Or(result.failure, fmt.Sprintf("failed to start on %s: %s", m.Name, failure))
		case err != nil:
			result.obstacle = m.Name + ": " + status.Convert(err).Message()
		default:
			result.started = true
			return result
		}
	}
	result.absent = s.allAbsent(ver, present)
	return result
}

// allAbsent reports whether a version has a node selector, and each of its able nodes is down or stopping.
func (s *Instances) allAbsent(ver *state.Version, able []*state.Member) bool {
	up := func(m *state.Member) bool { return s.Cluster.Alive(m.ID) && !s.Cluster.Stopping(m.ID) }
	return len(ver.Config.GetNodeSelector()) > 0 && !slices.ContainsFunc(able, up)
}

// runners returns the nodes that may get a version's calls. Until gossip reports an instance, every
// node sends them to the first.
func (s *Instances) runners(view *state.View, ver *state.Version) []state.NodeID {
	return slices.DeleteFunc(s.Scheduler.Runners(ver, invoke.AssignmentOf(view, ver)), s.Cluster.Draining)
}

// checkHere returns why the instance did not start, or "" if it did. An error means that this
// node could not try.
func (s *Instances) checkHere(ctx context.Context, req startRequest) (failure string, _ error) {
	return s.startHere(ctx, req, func(spec executor.Spec, memoryWait time.Duration) error {
		return s.Executor.Check(ctx, spec, memoryWait)
	})
}

func (s *Instances) startHere(ctx context.Context, req startRequest, start func(executor.Spec, time.Duration) error) (failure string, _ error) {
	view, err := s.Cluster.Consistent(ctx) // the function may read a table that is new
	if err != nil {
		view = s.Cluster.View()
	}
	spec, err := s.specOf(view, req)
	if err != nil {
		return "", err
	}
	if req.Base != nil {
		spec.Base = *req.Base
		spec.Disposable = true
	}
	err = start(spec, min(req.MemoryWait, checkMemoryWait))
	if failed, ok := errors.AsType[*executor.StartError](err); ok {
		s.keepFindings(&spec, failed)
		return failed.Explain(), nil
	}
	if failing, ok := errors.AsType[*executor.CrashLoopError](err); ok {
		return failing.Reason, nil
	}
	if err == nil {
		s.keepFindings(&spec, nil)
	}
	return "", err
}

// specOf returns how to run the version of a request on this node. The spec is provisional until
// the node has a share of the committed version.
func (s *Instances) specOf(view *state.View, req startRequest) (executor.Spec, error) {
	if stored := view.Version(req.Key); stored != nil && stored.Nonce == req.Nonce {
		if spec, ok := invoke.SpecOn(view, s.Cluster.ID(), stored); ok {
			return spec, nil
		}
	}
	ver := &state.Version{Key: req.Key, Nonce: req.Nonce, Config: new(clusterpb.VersionConfig)}
	if err := errors.Join(state.CheckAppName(ver.Key.App), state.CheckFunctionName(ver.Key.Function), proto.Unmarshal(req.Config, ver.Config)); err != nil {
		return executor.Spec{}, err
	}
	spec, ok := invoke.BaseSpec(view, s.Cluster.ID(), ver)
	if !ok {
		return spec, errors.New("it cannot run the version")
	}
	spec.Provisional = true
	return spec, nil
}
