package hostcall

import (
	"context"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
)

// opCheckpoint is Lambda's CheckpointDurableExecution, without the cost of HTTP and a signature. Its target is
// the execution's ARN, its body and reply are that API's JSON, and attrAgent stands for the User-Agent header.
//
// Only the runtimes send it. After any error they repeat the request over HTTP with the same ClientToken, so
// the API alone decides which errors AWS's SDKs see, and audits a denial.
const (
	opCheckpoint = "checkpoint"
	attrAgent    = "user-agent"
)

// Executions records the steps of durable executions. [durable.Engine] implements it.
type Executions interface {
	Checkpoint(ctx context.Context, ref durable.Ref, q *durable.Checkpoint) (news durable.Page, next string, err error)
}

func (s *Server) checkpoint(ctx context.Context, r *request) (*plugins.HostReply, error) {
	ref, err := durable.ParseARN(r.Target)
	if err != nil {
		return nil, err
	}
	if err := auth.CallerOf(r.caller).MayCheckpoint(state.AppName(ref.App), state.FunctionName(ref.Function)); err != nil {
		return nil, err
	}
	in := durable.NewCheckpoint(r.attributes[attrAgent])
	if err := rest.DecodeLambda(ctx, r.Body, in); err != nil {
		return nil, err
	}
	var out durable.Receipt
	if out.NewExecutionState, out.CheckpointToken, err = s.cfg.Executions.Checkpoint(ctx, ref, in); err != nil {
		return nil, err
	}
	return jsonReply(&out)
}
