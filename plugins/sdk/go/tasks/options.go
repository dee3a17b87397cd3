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
	// tx replaces both, in the option that names a transaction.
	tx execFunc
}

// WithDelay postpones the call by d, which may be up to 366 days.
func WithDelay(d time.Duration) Option {
	return Option{inside: covey.WithDelay(max(d, 0)), outside: caller.WithDelay(d)}
}

// WithDedup drops any further submission with the same key for ten minutes, unless the first has been cancelled.
func WithDedup(key string) Option {
	return Option{inside: covey.WithDedup(key), outside: caller.WithDedup(key)}
}

// WithReplace makes the call take the place of the waiting one with the same [WithDedup]. Together with [WithDelay], that is a debounce.
func WithReplace() Option { return Option{inside: covey.WithReplace(), outside: caller.WithReplace()} }

// WithOrderKey makes the task's calls with the same key run one at a time, in order.
func WithOrderKey(key string) Option {
	return Option{inside: covey.WithKey(key), outside: caller.WithOrderKey(key)}
}

// WithUnique makes a submission return the task's call with the same key, while that waits or runs; see [Call.Duplicate].
// The key is free once that call has ended or has been cancelled.
func WithUnique(key string) Option {
	return Option{inside: covey.WithUnique(key), outside: caller.WithUnique(key)}
}

// WithAfter makes the call begin when a group has no unfinished call. Its handler gets the counts from covey.After.
func WithAfter(group string) Option {
	return Option{inside: covey.WithAfter(group), outside: caller.WithAfter(group)}
}

// WithGroup says whose work the call is, such as a customer's. Groups take turns. Without this
// option, a call that a handler submits inherits the group of that handler's call.
func WithGroup(name string) Option {
	return Option{inside: covey.WithGroup(name), outside: caller.WithGroup(name)}
}

// WithPriority replaces the task's priority for this call.
func WithPriority(p covey.Priority) Option {
	return Option{inside: covey.WithPriority(p), outside: caller.WithPriority(caller.Priority(p))}
}

// WithTrace makes the call continue the trace that a W3C traceparent names. The handler finds it in covey.Invocation.Trace.
func WithTrace(traceparent string) Option {
	return Option{inside: covey.WithAttribute(frame.OptionTrace, traceparent), outside: caller.WithTrace(traceparent)}
}

// callOptions has a submission's options in the form of each backend.
type callOptions struct {
	inside  []covey.EventOption
	outside []caller.Option
	tx      execFunc // may be nil
}

func optionsOf(options []Option) (o callOptions) {
	for _, option := range options {
		if option.tx != nil {
			o.tx = option.tx
			continue
		}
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
