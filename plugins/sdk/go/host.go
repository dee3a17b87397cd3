//go:build !wasip1

package covey

import (
	"context"
	"errors"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

// ServeRuntime runs a runtime, a program that hosts user code. It waits for the node to
// assign a function, calls load once, and serves calls with the returned handler. An
// error from load fails initialisation; use an *[Error] to report a type and stack. If
// Setup.Preparing is set, the process exits after load instead. ServeRuntime does not
// return.
//
// The handler's context ends when its program must stop, and so not when the caller disconnects.
func ServeRuntime(load func(ctx context.Context, s *Setup) (RuntimeHandler, error), opts ...Option) {
	var handler RuntimeHandler
	run := func(c *call) ([]byte, error) {
		c.Context = c.lifetime
		return handler(c, c.payload, (*streamWriter)(c))
	}
	serve(run, append(opts, func(o *options) {
		o.load = func(ctx context.Context, s *Setup) (RuntimeHandler, error) {
			var err error
			handler, err = load(ctx, s)
			return handler, err
		}
	}))
}

// Disconnected tells a runtime whether the caller of the call in ctx has disconnected.
func Disconnected(ctx context.Context) bool {
	c := fromContext(ctx)
	return c != nil && c.in != nil && errors.Is(context.Cause(c.in.CallerContext()), ErrDisconnected)
}

// AddUsage lets a runtime report the CPU time and peak RSS, in bytes, that child
// processes used for a call. The SDK measures the current process itself.
func AddUsage(ctx context.Context, cpu time.Duration, peakMemory uint64) {
	if c := fromContext(ctx); c != nil {
		c.usedCPU += cpu
		c.usedPeak = max(c.usedPeak, peakMemory)
	}
}

// MaxOutput returns the node's limit on a buffered response in bytes, or zero if it has
// none. Runtimes use it to bound their buffers.
func MaxOutput(ctx context.Context) int64 {
	c := fromContext(ctx)
	if c == nil || c.runtime == nil {
		return 0
	}
	return c.runtime.maxOutput.Load()
}

// InputFile tells a runtime the path of the file that its handler's payload maps, or "" if the payload is in memory.
func InputFile(ctx context.Context) string {
	if c := fromContext(ctx); c != nil {
		return c.inputFile
	}
	return ""
}

// LargeOutput tells a runtime whether to stream an output that exceeds [MaxOutput], instead of failing the call.
func LargeOutput(ctx context.Context) bool {
	c := fromContext(ctx)
	return c != nil && c.largeOutput
}

// HostCall makes an arbitrary host call on behalf of the call in ctx. It is meant for
// runtimes; functions should use the typed API.
func HostCall(ctx context.Context, request *frame.HostRequest, payload []byte) ([]byte, frame.HostResult, error) {
	reply, err := callHost(ctx, request, payload)
	if err != nil {
		return nil, frame.HostResult{}, err
	}
	return reply.body, frame.HostResult{ContentType: reply.contentType, Attributes: reply.attributes}, nil
}

// WithInvocation lets a runtime attribute host calls to a call that it does not serve
// itself. ctx must derive from the context of its load function.
func WithInvocation(ctx context.Context, i Invocation) context.Context {
	return &call{Context: ctx, runtime: fromContext(ctx).runtime, invocation: i}
}

// errDone signals a clean exit: the process finished preparing or was never assigned a
// function.
var errDone = errors.New("done")

// setUp waits for SETUP and loads the function.
func (r *runtime) setUp(load func(context.Context, *Setup) (RuntimeHandler, error)) error {
	r.read()
	var setup *Setup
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
		_, err := load(ctx, setup)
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
