package node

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
	"github.com/covey-dev/covey/node/nodepb"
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

// CheckStart implements management.Operations.
func (o operations) CheckStart(ctx context.Context, ver *state.Version, able []*state.Member) error {
	n := o.node
	ctx, cancel := context.WithTimeout(ctx, checkOverhead+time.Duration(ver.Config.GetStartTimeoutMs())*time.Millisecond)
	defer cancel()
	config, err := proto.Marshal(ver.Config)
	if err != nil {
		return err
	}
	alive, home := n.alive(), n.imageHome(ver, able)
	rank := func(m *state.Member) int { // this node probably has the code already
		return slices.Index([]bool{m.ID == home, m.ID == n.cluster.ID() && !m.Draining, alive[m.ID] && !m.Draining, alive[m.ID], true}, true)
	}
	able = slices.SortedStableFunc(slices.Values(able), func(a, b *state.Member) int { return cmp.Compare(rank(a), rank(b)) })
	able = able[:min(len(able), checkNodes)]
	for i, m := range append(able, able[0]) {
		var reply *nodepb.CheckStartReply
		reply, err = n.askToCheck(ctx, m.ID, &nodepb.CheckStartRequest{
			App: string(ver.Key.App), Function: string(ver.Key.Function), Version: uint64(ver.Key.Number), Config: config, WaitForMemory: i == len(able),
		})
		if reply.GetFailure() != "" {
			return rest.Error(http.StatusUnprocessableEntity, wire.CodeCheckFailed,
				fmt.Sprintf("nothing was deployed, because the new version failed to start on %s: %s", m.Name, reply.GetFailure()))
		} else if err == nil {
			return nil
		}
	}
	if n.draining.Load() {
		return plugins.ErrDraining // the client tries another node
	}
	return rest.Error(http.StatusUnprocessableEntity, wire.CodeNoNode,
		fmt.Sprintf("no node can start the new version now (%s: %s); --no-check deploys it anyway", able[0].Name, status.Convert(err).Message()))
}

// imageHome returns the node that will get the first call of a new image version, or "".
// Checking the version there leaves its layers unpacked where they are needed.
func (n *Node) imageHome(ver *state.Version, able []*state.Member) state.NodeID {
	if !state.IsImage(ver.Config) {
		return ""
	}
	var ids []state.NodeID
	for _, m := range able {
		if !m.Draining {
			ids = append(ids, m.ID)
		}
	}
	places := state.Split(ver, ids, nil, int(ver.Config.GetMin()))
	runners := n.sched.Runners(ver, &state.Assignment{Version: ver.Key, Places: places, Everywhere: len(places) == 0})
	return append(runners, "")[0]
}

// PrepareSDK implements management.Operations.
func (o operations) PrepareSDK(ctx context.Context, digest string) error {
	return o.node.exec.PrepareSDK(ctx, digest)
}

func (n *Node) askToCheck(ctx context.Context, id state.NodeID, req *nodepb.CheckStartRequest) (*nodepb.CheckStartReply, error) {
	if id == n.cluster.ID() {
		return (&warmer{node: n}).CheckStart(ctx, req)
	}
	conn, err := n.cluster.Conn(ctx, id)
	if err != nil {
		return nil, err
	}
	return nodepb.NewInstancesClient(conn).CheckStart(ctx, req)
}

// CheckStart implements nodepb.InstancesServer.
func (w *warmer) CheckStart(ctx context.Context, req *nodepb.CheckStartRequest) (*nodepb.CheckStartReply, error) {
	ver := &state.Version{
		Key:    versionKey(executor.Key{App: req.GetApp(), Function: req.GetFunction(), Version: req.GetVersion()}),
		Config: new(clusterpb.VersionConfig),
	}
	if err := cmp.Or(state.CheckAppName(ver.Key.App), state.CheckFunctionName(ver.Key.Function), proto.Unmarshal(req.GetConfig(), ver.Config)); err != nil {
		return nil, err
	}
	view, err := w.node.cluster.Consistent(ctx) // the function may read a table that is new
	if err != nil {
		view = w.node.cluster.View()
	}
	spec, ok := invoke.BaseSpec(view, w.node.cluster.ID(), ver)
	if !ok {
		return nil, errors.New("it cannot run the version")
	}
	var wait time.Duration
	if req.GetWaitForMemory() {
		wait = checkMemoryWait
	}
	err = w.node.exec.Check(ctx, spec, wait)
	if failed, ok := errors.AsType[*executor.StartError](err); ok {
		return &nodepb.CheckStartReply{Failure: failed.Explain()}, nil
	}
	return new(nodepb.CheckStartReply), err
}
