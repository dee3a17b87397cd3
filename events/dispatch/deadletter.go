package dispatch

import (
	"context"
	"errors"
	"strings"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// maxErrorMessage is the length of the attribute ErrorMessage in bytes, as on Lambda.
const maxErrorMessage = 1 << 10

// moveDeadLetter adds the write that takes a failed event to the rule's DeadLetter. An event stays
// among the queue's own dead letters if it is part of a loop, or if it cannot be read, encoded or stored whole.
func (b *batch) moveDeadLetter(ctx context.Context, c *settlement, t *eventspb.Delivery) error {
	from := t.GetMessage()
	dead := c.settle.GetVerdict() == eventspb.Verdict_VERDICT_DEAD
	if !dead || b.rule.DeadLetter == nil || depthOf(from) > plugins.MaxDepth {
		return nil
	}
	if byReference(from) {
		return nil // a queue's consumers could not get the payload
	}
	err := b.d.loadBody(ctx, from)
	if errors.Is(err, blob.ErrLost) || errors.Is(err, frame.ErrTooLarge) || hasLargeMetadata(from) {
		return nil
	}
	if err != nil {
		return err
	}
	// As on AWS, a queue's message moves unchanged, and any other event as the function got it.
	event := &Payload{Body: from.GetBody(), ContentType: from.GetContentType()}
	if b.kind != events.KindQueue && b.rule.Payload != nil {
		event, err = b.rule.Payload(b.queue, []*eventspb.Delivery{t})
		if err != nil {
			return nil // it stays among the queue's own dead letters
		}
	}
	m, err := b.d.message(ctx, from, event.ContentType, event.Body, b.d.cfg.Clock.Now())
	if err != nil {
		return err
	}
	if !b.rule.Internal {
		keepIdentity(m, from)
		m.Tombstone = from.GetTombstone() && len(event.Body) == 0
	}
	if b.kind != events.KindQueue {
		describeFailure(m, from.GetId(), c.settle.GetReason())
	}
	// The trigger moves the event, so the function needs no permission to send there.
	c.moved = b.appendTo(ctx, &Rule{App: b.rule.App, Receiver: b.rule.recipient()}, *b.rule.DeadLetter, m)
	b.keepGroup(c.moved, from)
	c.appends = append(c.appends, c.moved)
	return nil
}

// keepGroup gives a moved event its group and its priority, if its destination has those. The group has counted the event
// as failed. It must not count it again, or a wait for the group would last until someone empties the dead-letter queue.
func (b *batch) keepGroup(moved *eventspb.Append, from *eventspb.Message) {
	kind, _, _, _ := events.Split(moved.GetQueue()) // a stream has no queue
	builtIn := kind == events.KindQueue && b.d.cfg.Source(b.rule.App, *b.rule.DeadLetter).GetConnection() == ""
	if !builtIn && kind != events.KindAsync {
		return
	}
	// Concatenated protobuf messages decode as one.
	moved.Message = append(moved.Message, events.Encode(&eventspb.Message{Group: from.GetGroup(), Priority: from.GetPriority()})...)
	moved.Uncounted = from.GetGroup() != ""
}

// describeFailure sets the attributes that Lambda gives to a dead letter.
func describeFailure(m *eventspb.Message, id, reason string) {
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxErrorMessage)], "")
	events.SetAttribute(m.Attributes, "RequestID", events.Attribute{Type: "String", Value: id})
	events.SetAttribute(m.Attributes, "ErrorCode", events.Attribute{Type: "Number", Value: "200"})
	events.SetAttribute(m.Attributes, "ErrorMessage", events.Attribute{Type: "String", Value: reason})
}

// keepIdentity gives m the ID, the key and the attributes of the message that it replaces.
func keepIdentity(m, from *eventspb.Message) {
	m.Id = from.GetId()
	m.Key = from.GetKey()
	for name, value := range from.GetAttributes() {
		if _, set := m.Attributes[name]; !set && (events.Portable(name) || name == events.AttrCaller) {
			m.Attributes[name] = value
		}
	}
}
