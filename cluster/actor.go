package cluster

import (
	"context"
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

type (
	actorKey  struct{}
	originKey struct{}
)

// WithOrigin returns the context of a request that another node has forwarded to this one.
func WithOrigin(ctx context.Context, node state.NodeID) context.Context {
	return context.WithValue(ctx, originKey{}, node)
}

// Origin returns the node that forwarded a request, or "".
func Origin(ctx context.Context) state.NodeID {
	node, _ := ctx.Value(originKey{}).(state.NodeID)
	return node
}

// WithActor returns a context whose proposals the audit log attributes to a caller.
// [Cluster.Propose] calls actor once for each command.
func WithActor(ctx context.Context, actor func() *clusterpb.Actor) context.Context {
	return context.WithValue(ctx, actorKey{}, actor)
}

// attribute returns the command with the actor of ctx, if there is one. A missing id derives
// from the request's, so that a retry through another node applies only once.
func attribute(ctx context.Context, command *clusterpb.Command) *clusterpb.Command {
	actor, ok := ctx.Value(actorKey{}).(func() *clusterpb.Actor)
	if !ok {
		return command
	}
	content, _ := state.Encode(command) // the leader reports the error
	command = proto.CloneOf(command)
	command.Actor = actor()
	if command.GetId() == "" && command.GetActor().GetRequestId() != "" {
		command.Id = fmt.Sprintf("%.16x", sha256.Sum256(append(content, command.GetActor().GetRequestId()...)))
	}
	return command
}
