package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
)

const (
	// checkNodes is how many nodes a start check tries if they are full or unreachable.
	checkNodes = 5
	// checkMemoryWait is how long it then waits for memory on the first of them.
	checkMemoryWait = 30 * time.Second
	// checkOverhead is its time for fetching and compiling the code.
	checkOverhead = 5 * time.Minute
)

// startRequest asks a node to start a version, which need not be committed yet.
type startRequest struct {
	Key   state.VersionKey
	Nonce uint64
	// Config is an encoded VersionConfig.
	Config []byte
	// MemoryWait is how long a check may wait for memory.
	MemoryWait time.Duration
	// Instances is how many a warm-up wants.
	Instances int
}

func newStartRequest(ver *state.Version) startRequest {
	config, _ := proto.Marshal(ver.Config) // it was encoded for its nonce, or decoded from the log
	return startRequest{Key: ver.Key, Nonce: ver.Nonce, Config: config}
}

// CheckStart starts an instance of a version on one of the able nodes, of which there is at least
// one. It prefers the node that will get the first call. view must contain the version, which need
// not be committed. The error is meant for the client.
func (s *Instances) CheckStart(ctx context.Context, view *state.View, ver *state.Version, able []*state.Member) (err error) {
	ctx, cancel := context.WithTimeout(ctx, checkOverhead+executor.LongestStart(time.Duration(ver.Config.GetStartTimeoutMs())*time.Millisecond))
	defer cancel()
	runners := s.runners(view, ver)
	rank := func(m *state.Member) int {
		if i := slices.Index(runners, m.ID); i >= 0 {
			return i
		}
		alive := s.Cluster.Alive(m.ID)
		return len(runners) + slices.Index([]bool{alive && !s.Cluster.Draining(m.ID), alive, true}, true)
	}
	able = slices.SortedStableFunc(slices.Values(able), func(a, b *state.Member) int { return cmp.Compare(rank(a), rank(b)) })
	able = able[:min(len(able), checkNodes)]
	for i, m := range append(able, able[0]) {
		req := newStartRequest(ver)
		if i == len(able) {
			req.MemoryWait = checkMemoryWait
		}
		defer s.Lend(m.ID, ver)()
		var failure string
		if failure, err = s.check.Ask(ctx, m.ID, req); failure != "" {
			return rest.Error(http.StatusUnprocessableEntity, wire.CodeCheckFailed,
				fmt.Sprintf("nothing was deployed, because the new version failed to start on %s: %s", m.Name, failure))
		} else if err == nil {
			return nil
		}
	}
	if s.Cluster.Stopping(s.Cluster.ID()) {
		return plugins.ErrDraining // the client tries another node
	}
	return rest.Error(http.StatusUnprocessableEntity, wire.CodeNoNode,
		fmt.Sprintf("no node can start the new version now (%s: %s); --no-check deploys it anyway", able[0].Name, status.Convert(err).Message()))
}

// runners returns the nodes that may get a version's calls. Until gossip reports an instance, every
// node sends them to the first.
func (s *Instances) runners(view *state.View, ver *state.Version) []state.NodeID {
	return slices.DeleteFunc(s.Scheduler.Runners(ver, invoke.AssignmentOf(view, ver)), s.Cluster.Draining)
}

// checkHere returns why the instance did not start, or "" if it did. An error means that this
// node could not try.
func (s *Instances) checkHere(ctx context.Context, req startRequest) (failure string, _ error) {
	view, err := s.Cluster.Consistent(ctx) // the function may read a table that is new
	if err != nil {
		view = s.Cluster.View()
	}
	spec, err := s.specOf(view, req)
	if err != nil {
		return "", err
	}
	err = s.Executor.Check(ctx, spec, min(req.MemoryWait, checkMemoryWait))
	if failed, ok := errors.AsType[*executor.StartError](err); ok {
		return failed.Explain(), nil
	}
	if failing, ok := errors.AsType[*executor.CrashLoopError](err); ok {
		return failing.Reason, nil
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
