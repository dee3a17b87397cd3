package caller

import (
	"fmt"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// Priority says which waiting calls or messages of a queue go first.
type Priority string

// The priorities.
const (
	High   Priority = wire.PriorityHigh
	Normal Priority = wire.PriorityNormal
	Low    Priority = wire.PriorityLow
)

// Option changes a call or a message. Only [WithRoutingKey] and [WithTrace] apply to Invoke.
type Option func(*options)

type options struct {
	key   string
	trace string
	async client.AsyncOptions
	// hasDelay tells a delay of 0 from a queue's default.
	hasDelay bool
	retryID  string
	// contentType is that of the input.
	contentType string
}

func optionsOf(lists ...[]Option) (o options) {
	for _, list := range lists {
		for _, opt := range list {
			opt(&o)
		}
	}
	// A lone call has its keys in headers, which lose outer white space. A merged call must have the same keys.
	o.key, o.async.Key = strings.Trim(o.key, " \t"), strings.Trim(o.async.Key, " \t")
	return o
}

// validate refuses the options of a submission that could not be sent both alone and merged with others.
func (o *options) validate() error {
	for _, key := range [...]string{o.key, o.async.Key} {
		if strings.ContainsFunc(key, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
			return fmt.Errorf("%w: the key %.80q must have no control characters", ErrInvalid, key)
		}
	}
	if o.retryID != "" && len(o.retryID) != ulid.EncodedSize {
		return errRetryID
	}
	return o.async.Validate()
}

// WithDelay postpones a submitted call or a message by d, which may be up to 366 days, or seven for a version by its number.
func WithDelay(d time.Duration) Option {
	return func(o *options) {
		o.async.Delay = max(d, 0)
		o.hasDelay = true
	}
}

// WithDedup drops any further submission with the same id for ten minutes, unless the first has been cancelled.
func WithDedup(id string) Option { return func(o *options) { o.async.Key = id } }

// WithRetryID repeats a Submit that has failed with an [UnconfirmedError]. For ten minutes, the cluster then stores the
// call only if it has not yet. The input and the other options must be the same. An empty id has no effect.
func WithRetryID(id string) Option { return func(o *options) { o.retryID = id } }

// WithReplace makes a submission take the place of the waiting one with the same [WithDedup]. If none waits, it is
// added. Together with [WithDelay], that is a debounce.
func WithReplace() Option { return func(o *options) { o.async.Replace = true } }

// WithRoutingKey sends calls with the same key to the same version of a canary and, if the function has affinity,
// to the same node. It does not order them; see [WithOrderKey].
func WithRoutingKey(key string) Option { return func(o *options) { o.key = key } }

// WithOrderKey makes the submitted calls or messages with the same key run one at a time, in order.
func WithOrderKey(key string) Option { return func(o *options) { o.async.OrderKey = key } }

// WithUnique makes a submission return the function's call with the same key, while that waits or runs.
// Its [Receipt] is then a duplicate. The key is free once that call has ended or has been cancelled.
func WithUnique(key string) Option { return func(o *options) { o.async.Unique = key } }

// WithAfter makes a submitted call begin when a group has no unfinished call. Its handler learns how those have ended.
func WithAfter(group string) Option { return func(o *options) { o.async.After = group } }

// WithGroup says whose work a submitted call or a message is, such as a customer's. The groups of a queue take turns.
func WithGroup(name string) Option { return func(o *options) { o.async.Group = name } }

// WithPriority lets a submitted call or a message go before, or after, the others that wait.
func WithPriority(p Priority) Option { return func(o *options) { o.async.Priority = string(p) } }

// WithTrace makes a call of Submit or Invoke continue the trace that a W3C traceparent names. Such a submission has a request of its own.
func WithTrace(traceparent string) Option { return func(o *options) { o.trace = traceparent } }
