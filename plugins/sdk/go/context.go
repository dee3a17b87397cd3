package covey

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
)

// call is one invocation. It doubles as the handler's context.
type call struct {
	context.Context
	// lifetime is Context without the caller's disconnect. It is nil if the two are the same.
	lifetime   context.Context
	runtime    *runtime // nil in unit tests
	invocation Invocation
	payload    []byte
	result     frame.Result
	exchange
}

// Value returns c for callKey, which saves allocating another context.
func (c *call) Value(key any) any {
	if key == (callKey{}) {
		return c
	}
	return c.Context.Value(key)
}

type callKey = hosting.CallKey

// fromContext returns the call that ctx belongs to, or nil.
func fromContext(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// Invocation describes the current call.
type Invocation struct {
	// RequestID is the same for every attempt of a call.
	RequestID string
	// Attempt starts at 1. If it is higher, an earlier attempt may have had side
	// effects.
	Attempt int
	// Runs is how often the call has run, including this time. Unlike Attempt, it also counts the runs that ended with [RetryAfter].
	// It is 0 in WebAssembly.
	Runs int
	// LastAttempt means that Covey will not retry an ordinary error from this run. It is false in WebAssembly.
	LastAttempt bool
	// App, Function and Version identify the running function.
	App, Function string
	Version       uint64
	// Task is the task that the call runs, or empty.
	Task string
	// Node is the id of the node running the call.
	Node string
	// Deadline is when the call times out, or zero if there
	// is none. It is also the context's deadline.
	Deadline time.Time
	// ContentType is the content type of the payload.
	ContentType string
	// Trace is a W3C traceparent, or empty.
	Trace string
	// Depth is the nesting depth of function-to-function calls.
	Depth int
	// Group is the call's group, or empty. The calls and messages that the handler submits inherit it; see [WithGroup].
	Group string
	// Attributes holds request metadata, such as the HTTP method and path.
	Attributes map[string]string
}

// FromContext returns the invocation that ctx belongs to. Outside a handler it returns the zero Invocation.
func FromContext(ctx context.Context) Invocation {
	if c := fromContext(ctx); c != nil {
		return c.invocation
	}
	return Invocation{}
}

// ErrDisconnected is the [context.Cause] of a handler's context once its caller has disconnected.
// The handler may still finish, until its timeout.
var ErrDisconnected = frame.ErrDisconnected

// WithoutDisconnect returns a context that ends as ctx does, except when the call's caller
// disconnects. Use it for work that must not stop halfway, and call cancel afterwards.
// This package's own operations, such as [Invoke], always use it.
func WithoutDisconnect(ctx context.Context) (_ context.Context, cancel context.CancelFunc) {
	c := fromContext(ctx)
	if c == nil || c.lifetime == nil {
		return context.WithCancel(ctx)
	}
	lasting := context.WithoutCancel(ctx)
	var end context.CancelFunc
	if deadline, ok := ctx.Deadline(); ok {
		lasting, end = context.WithDeadline(lasting, deadline)
	} else {
		lasting, end = context.WithCancel(lasting)
	}
	follow := func() {
		switch {
		case errors.Is(context.Cause(ctx), ErrDisconnected):
			stop := context.AfterFunc(c.lifetime, end)
			context.AfterFunc(lasting, func() { stop() })
		case errors.Is(ctx.Err(), context.Canceled): // lasting has its own timer for the deadline
			end()
		}
	}
	if ctx.Err() != nil {
		follow()
		return lasting, end
	}
	stop := context.AfterFunc(ctx, follow)
	return lasting, func() {
		stop()
		end()
	}
}

// NewContext returns a context for testing a handler without a node. The content type,
// status and attributes that the handler sets are discarded. Host calls fail unless you
// add [WithPlatform].
func NewContext(parent context.Context, i Invocation) context.Context {
	return &call{Context: parent, invocation: i}
}

func (i *Invocation) fill(head *frame.Invoke) {
	i.RequestID = head.RequestID
	i.Attempt = int(head.Attempt)
	i.Runs = int(head.Attempt + head.Postponements)
	i.LastAttempt = head.LastAttempt
	i.App = head.App
	i.Function = head.Function
	i.Version = head.Version
	i.Task = head.Task
	i.Node = head.Node
	i.ContentType = head.ContentType
	i.Trace = head.Trace
	i.Depth = int(head.Depth)
	i.Attributes = toMap(head.Attributes)
	i.Group = i.Attributes[frame.AttributeGroup]
}

func toMap(attributes frame.Attributes) map[string]string {
	if len(attributes) == 0 {
		return nil
	}
	m := make(map[string]string, len(attributes))
	for _, a := range attributes {
		m[a.Name] = a.Value
	}
	return m
}

// SetContentType sets the content type of the output.
func SetContentType(ctx context.Context, contentType string) {
	if c := fromContext(ctx); c != nil {
		c.result.ContentType = contentType
	}
}

// InputName returns the name of the file or the object that `covey map` has sent, below the folder of its inputs.
// It returns "" for any other call.
func InputName(ctx context.Context) string {
	return FromContext(ctx).Attributes[frame.AttributeInputName]
}

// SetResultName sets the path below its --out-dir at which `covey map` saves the output.
func SetResultName(ctx context.Context, name string) {
	SetAttribute(ctx, frame.AttributeResultName, name)
}

// SetStatus sets the HTTP status on routes that forward it. An error status does not
// fail such a call, but a nested call's caller gets it as an error. A status outside of
// 200 to 599 fails any call, except for 0, which means the default. If the handler also returns an error, a status
// from 400 to 499 makes that [Final], except for 408 and 429.
func SetStatus(ctx context.Context, status int) {
	if status < 0 || status > math.MaxUint16 {
		status = math.MaxUint16 // a conversion could make it valid
	}
	if c := fromContext(ctx); c != nil {
		c.result.Status = uint16(status)
	}
}

// SetAttribute adds response metadata, such as an HTTP header. The setters are not safe
// for concurrent use within a call.
func SetAttribute(ctx context.Context, name, value string) {
	if c := fromContext(ctx); c != nil {
		c.result.Attributes = append(c.result.Attributes, frame.Attribute{Name: name, Value: value})
	}
}
