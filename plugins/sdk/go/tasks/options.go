package tasks

import (
	"time"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// Option changes one submission. It means the same inside and outside a function.
type Option struct {
	inside  covey.EventOption
	outside caller.Option
}

// WithDelay postpones the call by d, which may be up to 366 days.
func WithDelay(d time.Duration) Option {
	return Option{covey.WithDelay(max(d, 0)), caller.WithDelay(d)}
}

// WithDedup drops any further submission with the same key for ten minutes, unless the first has been cancelled.
func WithDedup(key string) Option { return Option{covey.WithDedup(key), caller.WithDedup(key)} }

// WithReplace makes the call take the place of the waiting one with the same [WithDedup]. Together with [WithDelay], that is a debounce.
func WithReplace() Option { return Option{covey.WithReplace(), caller.WithReplace()} }

// WithOrderKey makes the task's calls with the same key run one at a time, in order.
func WithOrderKey(key string) Option { return Option{covey.WithKey(key), caller.WithOrderKey(key)} }

// WithGroup says whose work the call is, such as a customer's. Groups take turns. Without this
// option, a call that a handler submits inherits the group of that handler's call.
func WithGroup(name string) Option { return Option{covey.WithGroup(name), caller.WithGroup(name)} }

// WithPriority replaces the task's priority for this call.
func WithPriority(p covey.Priority) Option {
	return Option{covey.WithPriority(p), caller.WithPriority(caller.Priority(p))}
}

// WithTrace makes the call continue the trace that a W3C traceparent names. The handler finds it in covey.Invocation.Trace.
func WithTrace(traceparent string) Option {
	return Option{covey.WithAttribute(frame.OptionTrace, traceparent), caller.WithTrace(traceparent)}
}

// callOptions has a submission's options in the form of each backend.
type callOptions struct {
	inside  []covey.EventOption
	outside []caller.Option
}

func optionsOf(options []Option) (o callOptions) {
	for _, option := range options {
		o.inside = append(o.inside, option.inside)
		o.outside = append(o.outside, option.outside)
	}
	return o
}

// request returns a host call that has the options.
func (o callOptions) request() *frame.HostRequest {
	request := new(frame.HostRequest)
	for _, option := range o.inside {
		option(request)
	}
	return request
}
