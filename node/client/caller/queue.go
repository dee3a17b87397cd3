package caller

import (
	"cmp"
	"context"

	"github.com/covey-dev/covey/node/client/wire"
)

// Source sends values of the type T to a queue, a topic or a stream: a []byte as bytes, and any other as JSON.
type Source[T any] struct {
	c               *Client
	app, kind, name string
}

// NewQueue returns a queue of c's cluster. name is [APP/]NAME. Each message is processed by one function.
func NewQueue[T any](c *Client, name string) *Source[T] { return newSource[T](c, "queue", name) }

// NewTopic returns a topic: each event goes to every trigger on it.
func NewTopic[T any](c *Client, name string) *Source[T] { return newSource[T](c, "topic", name) }

// NewStream returns a stream, which retains events in order.
func NewStream[T any](c *Client, name string) *Source[T] { return newSource[T](c, "stream", name) }

func newSource[T any](c *Client, kind, name string) *Source[T] {
	s := &Source[T]{c: c, kind: kind}
	s.app, s.name = c.split(name)
	return s
}

// Send returns a message's ID once a majority of the voters has stored it. A message has only one key, so
// [WithRoutingKey] orders messages as [WithOrderKey] does. A delay, a group, a priority and [WithReplace] need a queue.
func (s *Source[T]) Send(ctx context.Context, value T, opts ...Option) (id string, _ error) {
	body, o, err := encode(value, opts)
	if err != nil {
		return "", wrap("send to", s.name, err)
	}
	given := o.async.CallOptions()
	if given.Unique+given.After != "" {
		return "", wrap("send to", s.name, errOfCalls)
	}
	message := wire.Publication{Dedup: given.Dedup, Replace: given.Replace, Event: wire.Event{
		Key: cmp.Or(given.OrderKey, o.key), Group: given.Group, Priority: given.Priority, ContentType: o.contentType,
	}}
	if o.contentType == typeBytes {
		message.Bytes = body
	} else {
		message.Text = string(body)
	}
	if o.hasDelay {
		if s.kind != "queue" && given.DelayMS > 0 {
			return "", wrap("send to", s.name, errDelay)
		}
		message.DelayMS = &given.DelayMS
	}
	published, err := s.c.api.Publish(ctx, s.app, s.kind, s.name, message)
	if err == nil && len(published) != 1 {
		err = ErrUnknownOutcome
	}
	if err != nil {
		return "", wrap("send to", s.name, translate(err))
	}
	return published[0].ID, nil
}
