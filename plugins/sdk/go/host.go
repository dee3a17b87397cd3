//go:build !wasip1

package covey

import (
	"context"
	"errors"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
)

var _ hosting.Call = (*call)(nil)

// Disconnected implements [hosting.Call].
func (c *call) Disconnected() bool {
	return c.in != nil && errors.Is(context.Cause(c.in.CallerContext()), ErrDisconnected)
}

// AddUsage implements [hosting.Call].
func (c *call) AddUsage(cpu time.Duration, peakMemory uint64) {
	c.usedCPU += cpu
	c.usedPeak = max(c.usedPeak, peakMemory)
}

// MaxOutput implements [hosting.Call].
func (c *call) MaxOutput() int64 {
	if c.runtime == nil {
		return 0
	}
	return c.runtime.maxOutput.Load()
}

// Payloads implements [hosting.Call].
func (c *call) Payloads() (inputFile string, largeOutput bool) { return c.inputFile, c.largeOutput }

// HostCall implements [hosting.Call].
func (c *call) HostCall(ctx context.Context, request *frame.HostRequest, payload []byte) ([]byte, frame.HostResult, error) {
	reply, err := callHost(ctx, request, payload)
	if err != nil {
		return nil, frame.HostResult{}, err
	}
	return reply.body, frame.HostResult{ContentType: reply.contentType, Attributes: reply.attributes}, nil
}

// Adopt implements [hosting.Call].
func (c *call) Adopt(ctx context.Context) { fromContext(ctx).runtime = c.runtime }

// errDone signals a clean exit: the process finished preparing or was never assigned a
// function.
var errDone = errors.New("done")

// setUp waits for SETUP and loads the function.
func (r *runtime) setUp(load func(context.Context, *frame.Setup) (hosting.Handler, error)) error {
	r.read()
	var setup *frame.Setup
	select {
	case setup = <-r.setup:
	case err := <-r.ended:
		// The node closed the connection without assigning a function.
		if err == nil || errors.Is(err, frame.ErrClosed) {
			return errDone
		}
		return err
	}
	r.started = time.Now()
	err := r.initOne(func(ctx context.Context) error {
		handler, err := load(ctx, setup)
		r.run = func(c *call) ([]byte, error) {
			c.Context = c.lifetime
			return handler(c, c.payload, (*streamWriter)(c))
		}
		return err
	})
	if err != nil {
		return r.initFailed(err)
	}
	if setup.Preparing {
		return errDone
	}
	return nil
}

// initFailed reports a failed initialisation to the node.
func (r *runtime) initFailed(err error) error {
	failure := failureOf(err)
	failure.Kind = frame.KindInit
	// If this is lost, the node still sees the process exit.
	_ = r.session.Send(frame.ErrorReply, nil, failure.AppendTo(nil))
	r.session.Flush()
	return errReported
}

// errReported ends a process whose error the node has already logged.
var errReported = errors.New("initialisation failed")
