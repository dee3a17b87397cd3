package covey

import (
	"context"
	"strconv"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

// Source is a queue, topic, bus or stream of the function's app.
type Source struct{ name string }

// Queue returns a queue. Each message is processed by one function.
func Queue(name string) Source { return Source{"queue/" + name} }

// Topic returns a topic: each event goes to every trigger on it.
func Topic(name string) Source { return Source{"topic/" + name} }

// Bus returns an event bus. Each event goes to the triggers whose pattern matches it.
// In a pattern, detail-type is the event's type ([WithType]), source is its "source"
// attribute and detail is its payload.
func Bus(name string) Source { return Source{"bus/" + name} }

// Stream returns a stream, which retains events in order for current and future
// consumers.
func Stream(name string) Source { return Source{"stream/" + name} }

// Send publishes an event and returns its id once a majority of nodes have persisted
// it. A []byte or string payload is sent unchanged; other values are encoded as JSON.
// ctx must come from a handler or [OnInit].
//
// After [ErrNotStarted], the event was not sent. After [ErrOutcomeUnknown], retry with
// the same [WithDedup] id.
func (s Source) Send(ctx context.Context, payload any, options ...EventOption) (id string, err error) {
	receipt, err := send(ctx, frame.OpSend, s.name, payload, options)
	return receipt.ID, err
}

// EventOption configures an event.
type EventOption func(*frame.HostRequest)

// WithKey keeps events or submitted calls with the same key in order.
func WithKey(key string) EventOption { return WithAttribute(frame.OptionKey, key) }

// WithType sets the event type, such as "order.placed".
func WithType(name string) EventOption { return WithAttribute("type", name) }

// WithDelay delays a queue message or a submitted call by d, which may be up to 366 days, or seven for a version by its number.
func WithDelay(d time.Duration) EventOption {
	return WithAttribute(frame.OptionDelay, strconv.FormatInt(d.Milliseconds(), 10))
}

// WithDedup drops any further event with the same id for ten minutes, so that a retried
// handler does not send duplicates. Cancelling a call frees its id.
func WithDedup(id string) EventOption { return WithAttribute(frame.OptionDedup, id) }

// WithAttribute adds metadata that triggers can filter on and functions can read.
func WithAttribute(name, value string) EventOption {
	return func(r *frame.HostRequest) {
		r.Attributes = append(r.Attributes, frame.Attribute{Name: name, Value: value})
	}
}

// send submits an event or asynchronous call.
func send(ctx context.Context, op, target string, payload any, options []EventOption) (Receipt, error) {
	body, contentType, err := encodePayload(payload)
	if err != nil {
		return Receipt{}, err
	}
	request := &frame.HostRequest{Op: op, Target: target, ContentType: contentType}
	for _, option := range options {
		option(request)
	}
	reply, err := callHost(ctx, request, body)
	if err != nil {
		return Receipt{}, err
	}
	return Receipt{ID: reply.attributes.Get(frame.OptionID), Duplicate: reply.attributes.Get(frame.OptionDuplicate) == "true"}, nil
}
