// Package runtimesdk is the SDK for runtimes: programs that host other people's functions.
// A runtime also uses the SDK for functions, whose contexts and errors it shares.
package runtimesdk

import (
	"context"
	"io"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
)

// Setup describes the function that a runtime should load.
type Setup = frame.Setup

// Handler runs one call of the loaded function. It either returns the output, or
// streams it to w as in [covey.ServeStream] and returns nil.
type Handler func(ctx context.Context, payload []byte, w io.Writer) ([]byte, error)

// Serve runs a runtime, a program that hosts user code. It waits for the node to
// assign a function, calls load once, and serves calls with the returned handler. An
// error from load fails initialisation; use an *[covey.Error] to report a type and stack. If
// Setup.Preparing is set, the process exits after load instead. Serve does not
// return.
//
// The handler's context ends when its program must stop, and so not when the caller disconnects.
func Serve(load func(ctx context.Context, s *Setup) (Handler, error), opts ...covey.Option) {
	covey.Serve(nil, append(opts, func(o *hosting.Options) {
		o.Load = func(ctx context.Context, s *Setup) (hosting.Handler, error) { return load(ctx, s) }
	})...)
}

// Disconnected tells a runtime whether the caller of the call in ctx has disconnected.
func Disconnected(ctx context.Context) bool {
	c := callOf(ctx)
	return c != nil && c.Disconnected()
}

// AddUsage lets a runtime report the CPU time and peak RSS, in bytes, that child
// processes used for a call. The SDK measures the current process itself.
func AddUsage(ctx context.Context, cpu time.Duration, peakMemory uint64) {
	if c := callOf(ctx); c != nil {
		c.AddUsage(cpu, peakMemory)
	}
}

// MaxOutput returns the node's limit on a buffered response in bytes, or zero if it has
// none. Runtimes use it to bound their buffers.
func MaxOutput(ctx context.Context) int64 {
	if c := callOf(ctx); c != nil {
		return c.MaxOutput()
	}
	return 0
}

// InputFile tells a runtime the path of the file that its handler's payload maps, or "" if the payload is in memory.
func InputFile(ctx context.Context) (path string) {
	if c := callOf(ctx); c != nil {
		path, _ = c.Payloads()
	}
	return path
}

// LargeOutput tells a runtime whether to stream an output that exceeds [MaxOutput], instead of failing the call.
func LargeOutput(ctx context.Context) (large bool) {
	if c := callOf(ctx); c != nil {
		_, large = c.Payloads()
	}
	return large
}

// HostCall makes an arbitrary host call on behalf of the call in ctx.
func HostCall(ctx context.Context, request *frame.HostRequest, payload []byte) ([]byte, frame.HostResult, error) {
	c := callOf(ctx)
	if c == nil { // ctx may still have a test's platform
		c = callOf(covey.NewContext(ctx, covey.Invocation{}))
	}
	return c.HostCall(ctx, request, payload)
}

// Invoke is like [covey.Invoke] for a program's bytes, which have no content type.
func Invoke(ctx context.Context, name string, payload []byte) ([]byte, error) {
	output, _, err := HostCall(ctx, &frame.HostRequest{Op: frame.OpInvoke, Target: name}, payload)
	return output, err
}

// WithInvocation lets a runtime attribute host calls to a call that it does not serve
// itself. ctx must derive from the context of its load function.
func WithInvocation(ctx context.Context, i covey.Invocation) context.Context {
	call := covey.NewContext(ctx, i)
	callOf(ctx).Adopt(call)
	return call
}

func callOf(ctx context.Context) hosting.Call {
	c, _ := ctx.Value(hosting.CallKey{}).(hosting.Call)
	return c
}
