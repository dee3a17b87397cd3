package covey

import (
	"context"

	"github.com/covey-dev/covey/plugins/frame"
)

// Invoke calls another function in the same app and returns its output. name may have a
// qualifier, as in "resize:3" or "resize:beta". ctx must come from a handler or
// [OnInit], and its deadline applies to the call. If the function fails, the error
// wraps an *[Error]. An error that wraps [ErrNotStarted] is safe to retry.
func Invoke(ctx context.Context, name string, payload []byte) ([]byte, error) {
	reply, err := callHost(ctx, &frame.HostRequest{Op: frame.OpInvoke, Target: name}, payload)
	if err != nil {
		return nil, err
	}
	return reply.body, nil
}

// Submit invokes another function asynchronously and returns the call's id once it is
// persisted. The call survives a restart of every node and is retried on failure. See
// [Source.Send] for payload and options.
func Submit(ctx context.Context, name string, payload any, options ...EventOption) (id string, err error) {
	return send(ctx, frame.OpSubmit, name, payload, options)
}
