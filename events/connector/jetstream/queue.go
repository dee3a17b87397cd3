package jetstream

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// envelopeHeader holds a Message without its body, in base64. Attributes may have names and
// values that headers cannot.
const envelopeHeader = "Covey-Envelope"

// message converts a message from Covey or from any other producer.
func message(f *connector.Feed, subject string, header nats.Header, data []byte, seq uint64, stored time.Time) *eventspb.Message {
	m := new(eventspb.Message)
	envelope, _ := base64.RawStdEncoding.DecodeString(header.Get(envelopeHeader))
	if proto.Unmarshal(envelope, m) == nil && m.GetId() != "" && max(len(m.GetId()), len(m.GetKey())) <= maxID {
		// Anyone who can publish can write an envelope, so it must not name a blob or steer the delivery.
		maps.DeleteFunc(m.Attributes, func(name, _ string) bool { return !events.Portable(name) })
		if f.Source == nil { // a queue's events do not show where it lives
			setSubject(m, subject, false)
		}
		return &eventspb.Message{
			Id: m.GetId(), Key: m.GetKey(), ContentType: m.GetContentType(), Attributes: m.GetAttributes(), TimeUnixMs: m.GetTimeUnixMs(), Body: data,
		}
	}
	m = &eventspb.Message{
		Id: connector.EventID(f.Remote, f.Connection+"/"+f.Remote, stored.UnixNano(), int64(seq)), TimeUnixMs: stored.UnixMilli(), Body: data,
		Attributes: map[string]string{},
	}
	for name, values := range header {
		if value := text(strings.Join(values, ", ")); strings.EqualFold(name, "Content-Type") {
			m.ContentType = value
		} else if !strings.HasPrefix(name, "Nats-") {
			events.SetAttribute(m.Attributes, text(name), events.Attribute{Type: "String", Value: value})
		}
	}
	cloudEvent, _ := connector.Unwrap(m, connector.BindingNATS)
	setSubject(m, subject, cloudEvent)
	m.Attributes[events.AttrCaller] = "connection/" + f.Connection
	return m
}

// setSubject records the subject to which a message was published. NATS grants permissions by
// subject, so a publisher must not claim another. A CloudEvent also keeps its own, which is another matter.
func setSubject(m *eventspb.Message, subject string, cloudEvent bool) {
	// Functions that get CloudEvents see only the letters and digits of a name.
	reserved := format.Extension(asserted.NATSSubject)
	m.Attributes = asserted.Escape(m.Attributes, func(name string) bool { return format.Extension(events.SenderName(name)) == reserved })
	m.Attributes[asserted.NATSSubject] = text(subject)
	if cloudEvent {
		return
	}
	if own, has := m.Attributes[events.AttrSubject]; has {
		events.SetAttribute(m.Attributes, events.AttrSubject, events.Attribute{Type: "String", Value: own})
	}
	m.Attributes[events.AttrSubject] = text(subject)
}

func text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// maxID is the store's limit on an ID and a key.
const maxID = 4 << 10

func delivery(f *connector.Feed, m jetstream.Msg) *eventspb.Delivery {
	meta, err := m.Metadata()
	if err != nil { // only a server that is not JetStream sends that
		meta = &jetstream.MsgMetadata{NumDelivered: 1, Timestamp: time.Now()}
	}
	return &eventspb.Delivery{
		Lease:   &eventspb.Lease{Queue: f.StoredName(), Seq: meta.Sequence.Stream, Attempt: uint32(meta.NumDelivered), Token: m.Reply()},
		Message: message(f, m.Subject(), m.Headers(), m.Data(), meta.Sequence.Stream, meta.Timestamp),
		AgeMs:   min(max(time.Since(meta.Timestamp).Milliseconds(), 0), retryingMs(f.Trigger.GetRetry(), meta.NumDelivered)),
	}
}

// retryingMs estimates the time since a message's first delivery, which the server does not tell, by the
// mean delays of its retries.
func retryingMs(r *clusterpb.Retry, deliveries uint64) (ms int64) {
	least, most := time.Duration(r.GetMinBackoffMs())*time.Millisecond, time.Duration(r.GetMaxBackoffMs())*time.Millisecond
	for n := 1; n < int(min(deliveries, uint64(attemptsOf(r)))); n++ {
		ms += (least + backoff.Exponential(least, most, n)).Milliseconds() / 2
	}
	return ms
}

// Lease implements connector.Receiver. A lease is a delayed negative acknowledgment, which an
// acknowledgment can still overtake.
func (c *client) Lease(ctx context.Context, f *connector.Feed, req *eventspb.LeaseRequest, sink connector.Sink) ([]*events.Work, error) {
	js, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	known, _ := c.consumers.Load(f.Group)
	from, _ := known.(*attachment)
	if from.stale(js) {
		if from, err = c.attach(ctx, js, f, sink, true); err != nil {
			return nil, fmt.Errorf("%w: %w", errdefs.ErrOverloaded, c.explainStream(f, err))
		}
		c.consumers.Store(f.Group, from)
	}
	policy := sink.Policy()
	w := &events.Work{Queue: f.StoredName()}
	lease := cmp.Or(time.Duration(req.GetLeaseMs())*time.Millisecond, policy.Lease, ackWait)
	take := func(pulled jetstream.MessageBatch, err error) error {
		if err != nil {
			return err
		}
		for m := range pulled.Messages() {
			d := delivery(f, m)
			d.LeaseMs = lease.Milliseconds()
			if int(d.GetLease().GetAttempt()) <= policy.Attempts {
				w.Tasks = append(w.Tasks, &events.Task{Delivery: d})
				err = errors.Join(err, m.NakWithDelay(lease))
			} else {
				reason := fmt.Sprintf("it was received %d times without being deleted", policy.Attempts)
				err = errors.Join(err, c.Settle(ctx, f, &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_DEAD, Reason: reason}, sink))
			}
		}
		return errors.Join(err, pulled.Error())
	}
	most := min(int(req.GetMax()), maxLeased, cmp.Or(from.config.MaxRequestBatch, maxLeased), max(maxHeld/2/from.maxMessage, 1))
	err = take(from.FetchNoWait(most))
	for until := time.Now().Add(time.Duration(req.GetWaitMs()) * time.Millisecond); err == nil && len(w.Tasks) == 0 && ctx.Err() == nil; {
		wait := min(time.Until(until), pullWait, cmp.Or(from.config.MaxRequestExpires, pullWait))
		if wait < minWindow {
			break
		}
		err = take(from.Fetch(1, jetstream.FetchMaxWait(wait)))
	}
	if len(w.Tasks) > 0 {
		return []*events.Work{w}, nil
	} else if err != nil {
		c.consumers.Delete(f.Group)
		return nil, fmt.Errorf("%w: %w", errdefs.ErrOverloaded, c.explain(err))
	}
	return nil, nil
}

// maxLeased bounds the messages, of up to a megabyte each by default, that one request holds.
const maxLeased = 32

// Extend implements connector.Receiver.
func (c *client) Extend(ctx context.Context, f *connector.Feed, lease *eventspb.Lease, timeout time.Duration) error {
	return c.answer(ctx, f, lease, fmt.Sprintf(`-NAK {"delay":%d}`, timeout))
}

// Settle implements connector.Receiver.
func (c *client) Settle(ctx context.Context, f *connector.Feed, s *eventspb.Settle, sink connector.Sink) error {
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_RETRY, eventspb.Verdict_VERDICT_RELEASE:
		return c.Extend(ctx, f, s.GetLease(), time.Duration(s.GetDelayMs())*time.Millisecond)
	case eventspb.Verdict_VERDICT_DEAD:
		if !granted(f, s.GetLease()) {
			return events.ErrLeaseLost
		} else if err := c.bury(ctx, f, s, sink); err != nil {
			return err
		}
	}
	return c.answer(ctx, f, s.GetLease(), "+ACK")
}

// bury copies a leased message to the dead letters.
func (c *client) bury(ctx context.Context, f *connector.Feed, s *eventspb.Settle, sink connector.Sink) error {
	js, err := c.connect(ctx)
	if err != nil {
		return err
	}
	stream, err := js.Stream(ctx, f.Remote)
	if err != nil {
		return c.explain(err)
	}
	m, err := stream.GetMsg(ctx, s.GetLease().GetSeq())
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return events.ErrLeaseLost
	} else if err != nil {
		return c.explain(err)
	}
	return sink.Bury(ctx, message(f, m.Subject, m.Header, m.Data, m.Sequence, m.Time), s)
}

// granted reports whether a lease's token, which a client supplies, is the subject that answers
// for that message of the feed's consumer.
func granted(f *connector.Feed, lease *eventspb.Lease) bool {
	subject := lease.GetToken()
	meta, err := (&nats.Msg{Reply: subject, Sub: new(nats.Subscription)}).Metadata()
	ours := err == nil && meta.Stream == f.Remote && meta.Consumer == f.ServerGroup()
	wellFormed := len(subject) <= maxToken && !strings.ContainsAny(subject, " \t\r\n")
	return ours && meta.Sequence.Stream == lease.GetSeq() && wellFormed
}

// maxToken is well below the length of a line at which the server closes the connection.
const maxToken = 1 << 10

// answer sends a reply for a delivery and waits for the server.
func (c *client) answer(ctx context.Context, f *connector.Feed, lease *eventspb.Lease, reply string) error {
	if !granted(f, lease) {
		return events.ErrLeaseLost
	}
	js, err := c.connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if _, err := js.Conn().RequestWithContext(ctx, lease.GetToken(), []byte(reply)); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, c.explain(err))
	}
	return nil
}

// attemptsOf returns how many attempts an event gets.
func attemptsOf(r *clusterpb.Retry) uint32 { return cmp.Or(r.GetAttempts(), dispatch.FewAttempts) }
