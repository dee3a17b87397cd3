package deploy

import (
	"context"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// restartTimeout allows for four rounds of the slowest starts.
const restartTimeout = 30 * time.Minute

// Restart replaces a function's instances on all nodes. It blocks until each node has finished or
// failed, and reports those that had instances or did not answer.
func (s *Instances) Restart(ctx context.Context, function state.FunctionKey) []wire.NodeRestart {
	nodes := []wire.NodeRestart{}
	for _, r := range s.restart.Live(ctx, function) {
		if r.Member.Ephemeral() && !s.Cluster.Alive(r.Member.ID) {
			continue
		}
		node := r.Reply
		node.Node = r.Member.Name
		if r.Err != nil {
			node.Error = r.Err.Error()
		}
		if node.Replaced > 0 || node.Error != "" {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (s *Instances) restartHere(ctx context.Context, function state.FunctionKey) (wire.NodeRestart, error) {
	replaced, err := s.Executor.Restart(ctx, string(function.App), string(function.Name))
	reply := wire.NodeRestart{Replaced: replaced}
	if err != nil {
		reply.Error = err.Error()
	}
	return reply, nil
}
