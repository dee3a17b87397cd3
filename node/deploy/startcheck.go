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

// checkRequest asks a node to start a version that is not committed yet.
type checkRequest struct {
	Key state.VersionKey
	// Config is an encoded VersionConfig.
	Config []byte
	// MemoryWait is how long the node may wait for memory.
	MemoryWait time.Duration
}

// CheckStart starts and stops an instance of an uncommitted version on one of the able
// nodes, of which there is at least one. Its error is meant for the client.
func (s *Instances) CheckStart(ctx context.Context, ver *state.Version, able []*state.Member) error {
	ctx, cancel := context.WithTimeout(ctx, checkOverhead+executor.LongestStart(time.Duration(ver.Config.GetStartTimeoutMs())*time.Millisecond))
	defer cancel()
	config, err := proto.Marshal(ver.Config)
	if err != nil {
		return err
	}
	home := s.imageHome(ver, able)
	rank := func(m *state.Member) int { // this node probably has the code already
		alive := s.Cluster.Alive(m.ID)
		stays := !s.Cluster.Draining(m.ID)
		return slices.Index([]bool{m.ID == home, m.ID == s.Cluster.ID() && stays, alive && stays, alive, true}, true)
	}
	able = slices.SortedStableFunc(slices.Values(able), func(a, b *state.Member) int { return cmp.Compare(rank(a), rank(b)) })
	able = able[:min(len(able), checkNodes)]
	for i, m := range append(able, able[0]) {
		req := checkRequest{Key: ver.Key, Config: config}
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

// imageHome returns the node that will get the first call of a new image version, or "".
// Checking the version there leaves its layers unpacked where they are needed.
func (s *Instances) imageHome(ver *state.Version, able []*state.Member) state.NodeID {
	if !state.IsImage(ver.Config) {
		return ""
	}
	var ids []state.NodeID
	for _, m := range able {
		if !s.Cluster.Draining(m.ID) {
			ids = append(ids, m.ID)
		}
	}
	shares := state.Split(ver, ids, nil, int(ver.Config.GetMin()))
	runners := s.Scheduler.Runners(ver, &state.Assignment{Version: ver.Key, Shares: shares, Everywhere: len(shares) == 0})
	return append(runners, "")[0]
}

// checkHere returns why the instance did not start, or "" if it did. An error means that this
// node could not try.
func (s *Instances) checkHere(ctx context.Context, req checkRequest) (failure string, _ error) {
	ver := &state.Version{Key: req.Key, Config: new(clusterpb.VersionConfig)}
	if err := cmp.Or(state.CheckAppName(ver.Key.App), state.CheckFunctionName(ver.Key.Function), proto.Unmarshal(req.Config, ver.Config)); err != nil {
		return "", err
	}
	view, err := s.Cluster.Consistent(ctx) // the function may read a table that is new
	if err != nil {
		view = s.Cluster.View()
	}
	spec, ok := invoke.BaseSpec(view, s.Cluster.ID(), ver)
	if !ok {
		return "", errors.New("it cannot run the version")
	}
	err = s.Executor.Check(ctx, spec, min(req.MemoryWait, checkMemoryWait))
	if failed, ok := errors.AsType[*executor.StartError](err); ok {
		return failed.Explain(), nil
	}
	return "", err
}
