package plugins

import (
	"context"
	"errors"

	"github.com/covey-dev/covey/plugins/frame"
)

// serveHostCall runs the host handler for one HOSTCALL.
func (c *Conn) serveHostCall(in *frame.Incoming) {
	var call HostCall
	if err := call.Parse(in.Head()); err != nil || in.Type() != frame.HostCallRequest {
		_ = in.Fail(nil, &frame.Failure{Kind: frame.KindPlatform, Type: "BadHostCall", Message: "malformed host call"})
		return
	}
	call.Body = in.Body()
	if call.Remaining > 0 {
		in.SetTimeout(call.Remaining)
	}
	reply, err := c.cfg.Host(in.Context(), &call)
	// A send error closes the session, which stops the instance.
	switch {
	case errors.Is(err, ErrNotStarted):
		_ = in.Refuse(nil, refusal(err))
	case err != nil:
		_ = in.Fail(nil, failure(err))
	default:
		_ = in.Answer(frame.HostReply, &reply.HostResult, reply.Body)
		if reply.Release != nil {
			reply.Release()
		}
	}
}

func refusal(err error) *frame.Refusal {
	var r *frame.Refusal
	if errors.As(err, &r) {
		return r
	}
	return &frame.Refusal{Code: "not_started", Message: err.Error()}
}

// HostHandler serves host calls. Its context is cancelled if the function cancels the
// call or the instance exits. The function receives a *FunctionError as the callee's
// error, an error wrapping ErrNotStarted as a retryable refusal, and anything else as a
// platform error.
type HostHandler func(ctx context.Context, call *HostCall) (*HostReply, error)
