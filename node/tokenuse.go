package node

import (
	"context"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/backoff"
)

// commitTokenUses replicates when tokens were last used, until ctx is done. Without a quorum
// it keeps the times for the next attempt.
func (n *Node) commitTokenUses(ctx context.Context) error {
	for backoff.Sleep(ctx, n.bookkeeping()) {
		uses := n.credentials.Uses.Pending()
		if len(uses) == 0 {
			continue
		}
		op := &clusterpb.TouchTokens{}
		for id, t := range uses {
			op.Uses = append(op.Uses, &clusterpb.TokenUse{Id: string(id), UnixMs: t.UnixMilli()})
		}
		if _, err := n.cluster.Propose(ctx, &clusterpb.Command{Op: &clusterpb.Command_TouchTokens{TouchTokens: op}}); err == nil {
			n.credentials.Uses.Committed(uses)
		}
	}
	return nil
}
