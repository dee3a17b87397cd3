package covey

import (
	"context"
	"io"

	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// Option changes how a function is served.
type Option func(*hosting.Options)

// OnInit runs f once per instance, before the first call. If f fails or panics, the
// instance exits, and waiting calls either fail with its error or start another
// instance. The time spent in f counts towards the cold start.
func OnInit(f func(ctx context.Context) error) Option {
	return func(o *hosting.Options) { o.Init = append(o.Init, f) }
}

// OnShutdown runs f during a graceful shutdown, after the last call has finished. The
// process exits when f returns and is killed after its stopTimeout. f does not run if the
// process or its node crashes.
func OnShutdown(f func()) Option {
	return func(o *hosting.Options) { o.Shutdown = append(o.Shutdown, f) }
}

// Serve runs the function and does not return. handler may keep payload but must not
// modify its output after returning. It must be safe for concurrent use unless the
// function's concurrency is 1. If its error wraps an *[Error], the caller
// receives that type.
//
// An asynchronous call's payload and output may have any size. A payload above the node's limit for
// synchronous calls (6 MiB by default) is a mapped file, which takes no memory of its own. It is valid
// only until the call ends, so copy what you keep of it.
func Serve(handler func(ctx context.Context, payload []byte) ([]byte, error), opts ...Option) {
	serve(func(c *call) ([]byte, error) { return handler(c, c.payload) }, opts)
}

// ServeJSON is like [Serve] with JSON input and output. A string also takes plain text, a []byte takes and
// returns bytes, and an any takes all three. An empty payload decodes to the
// zero value of In. An invalid payload fails with error type InvalidInput without
// running handler.
func ServeJSON[In, Out any](handler func(ctx context.Context, in In) (Out, error), opts ...Option) {
	serve(func(c *call) ([]byte, error) {
		var in In
		if err := value.Decode(c.payload, c.invocation.ContentType, &in); err != nil {
			return nil, Final(&Error{Type: "InvalidInput", Message: err.Error()})
		}
		out, err := handler(c, in)
		if err != nil {
			return nil, err
		}
		b, contentType, err := value.Encode(out)
		if err != nil {
			return nil, Final(&Error{Type: "BadResult", Message: "the handler has finished, but its result cannot be encoded: " + err.Error()})
		}
		if c.result.ContentType == "" {
			c.result.ContentType = contentType
		}
		return b, nil
	}, opts)
}

// ServeStream is like [Serve] with streamed output. Each Write is sent immediately and
// blocks if the reader falls behind. Set the content type, status and attributes before
// the first Write. An error after that aborts the stream, which the caller can detect.
func ServeStream(handler func(ctx context.Context, payload []byte, w io.Writer) error, opts ...Option) {
	serve(func(c *call) ([]byte, error) { return nil, handler(c, c.payload, (*streamWriter)(c)) }, opts)
}
