package executor

import (
	"context"
	"errors"
	"time"

	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
)

// awaitStop waits until the handler of an exclusive call has stopped, after the data plane has
// given up on it with err. After a timeout, the instance's other calls may finish first. Once
// ctx is done, the event may soon run elsewhere, so the instance is killed in spite of them.
func (in *instance) awaitStop(ctx context.Context, err error) {
	if errors.Is(err, plugins.ErrNotStarted) || errors.As(err, new(*plugins.FunctionError)) {
		return
	}
	var settled <-chan struct{}
	if in.spec.traits().WebServer { // a server does not say when it has dropped a request
		in.stop(stop{afterCalls, "it may still be processing an ordered event that timed out or was cancelled", in.p.spec.Load().Timeout})
	} else if c, ok := errors.AsType[settler](err); ok {
		settled = c.Settled()
	}
	var kill <-chan time.Time
	for cancelled := ctx.Done(); ; {
		select {
		case <-in.dead:
			return
		case <-settled:
			select {
			case <-in.plane.Done(): // it has only disconnected so far
				settled = nil
			default:
				return
			}
		case <-cancelled:
			grace := in.graceAfter(ctx)
			if in.forks() {
				grace += plugins.WorkerGrace // killing the worker spares the other calls
			}
			cancelled = nil
			kill = time.After(grace)
		case <-kill:
			in.stop(stop{when: killNow, reason: "the call of an ordered event or a job kept running after its cancellation"})
			wake.Up(in.hurry) // a web server may be within its stop timeout already
		}
	}
}

// awaitReturn waits for the handler of any other event that has been cancelled, so that its status does not say so too early.
// It kills nothing itself: slot.abandon replaces an instance whose handler goes on.
func (in *instance) awaitReturn(err error) {
	if c, ok := errors.AsType[settler](err); ok && c.Settled() != nil {
		select {
		case <-c.Settled():
		case <-in.dead:
		}
	}
}

// graceAfter returns how long a call may keep running once ctx is done. The cause plugins.ErrCanceled
// marks a job that a user has cancelled, and that therefore cannot run elsewhere.
func (in *instance) graceAfter(ctx context.Context) time.Duration {
	if errors.Is(context.Cause(ctx), plugins.ErrCanceled) {
		return max(in.spec.StopTimeout, in.p.e.cancelGrace)
	}
	return in.p.e.cancelGrace
}
