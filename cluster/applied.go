package cluster

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/state"
)

// AppliedTimeout is how long [Cluster.AwaitApplied] waits for a node.
const AppliedTimeout = 2 * time.Second

// AwaitApplied blocks until every reachable member has applied the log up to index, so that a
// client sees its write through any node. It returns the names of those that have not after
// [AppliedTimeout]. It does not wait for a member that is down: that one catches up when it returns.
func (c *Cluster) AwaitApplied(ctx context.Context, index state.Index) (behind []string) {
	for _, r := range c.applied.Live(ctx, index) {
		if errors.Is(r.Err, context.DeadlineExceeded) || status.Code(r.Err) == codes.DeadlineExceeded || errors.Is(fromStatus(r.Err), ErrTooNew) {
			behind = append(behind, r.Member.Name)
		}
	}
	return behind
}

func (c *Cluster) answerApplied(ctx context.Context, index state.Index) (struct{}, error) {
	return struct{}{}, c.awaitPosition(ctx, index)
}
