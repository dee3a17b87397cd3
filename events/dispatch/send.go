package dispatch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
)

// forward returns the append that sends m to a destination. Messages for URLs, receivers,
// and missing or forbidden destinations go through the function's send queue, so they are
// retried and dead-lettered instead of lost.
func (d *Dispatcher) forward(from *Rule, to Destination, m *eventspb.Message) *eventspb.Append {
	inside := to.Kind != ToURL && to.Kind != ToConnection
	if inside && d.cfg.Exists(from.App, to) && d.permit(from.App, from.sender(), to) == nil {
		if next := d.direct(from.App, to, m); next != nil {
			return next
		}
	}
	return sendLater(from, to, m)
}

// sendLater returns the append that puts m in a rule's send queue.
func sendLater(from *Rule, to Destination, m *eventspb.Message) *eventspb.Append {
	m.Attributes[attrSender] = from.sender()
	m.Attributes[attrToKind] = to.Kind
	m.Attributes[attrTo] = to.Name
	return &eventspb.Append{Queue: events.Name(events.KindSend, from.App, from.recipient()), Message: events.Encode(m)}
}

// sender names the function that needs the permission for the rule's destinations, if any.
func (r *Rule) sender() string {
	if r.Function == "" {
		return ""
	}
	return r.Function + ":" + r.Qualifier
}

func (d *Dispatcher) permit(app, sender string, to Destination) error {
	if sender == "" || d.cfg.Permit == nil {
		return nil
	}
	return d.cfg.Permit(app, sender, to)
}

// direct returns the append for a destination inside the cluster, or nil if that has just been deleted.
func (d *Dispatcher) direct(app string, to Destination, m *eventspb.Message) *eventspb.Append {
	if to.Kind == ToFunction {
		name, qualifier, _ := strings.Cut(to.Name, ":")
		if qualifier != "" {
			m.Attributes[attrQualifier] = qualifier
		}
		return &eventspb.Append{Queue: events.Name(events.KindAsync, app, name), Message: events.Encode(m)}
	}
	source := d.cfg.Source(app, to)
	if source == nil {
		return nil
	}
	if to.Kind != ToQueue {
		return &eventspb.Append{Stream: events.SourceName(source), Message: events.Encode(m)}
	}
	if source.GetOrdered() && m.GetKey() == "" {
		m.Key = events.KeyOrdered
	}
	return &eventspb.Append{Queue: events.SourceName(source), Message: events.Encode(m), DelayMs: int64(source.GetDelayMs())}
}

// forwarded returns the outcome of a task that ends with the result of direct.
func forwarded(next *eventspb.Append) outcome {
	if next == nil {
		return outcome{kind: notStarted, reason: "its destination has just been deleted"}
	}
	return outcome{kind: succeeded, next: next}
}

// relay returns the outcome that appends a task's event to the rule's target. The append commits
// with the settlement, so within the cluster each event moves once, and keys keep their order.
func (b *batch) relay(ctx context.Context, i int) outcome {
	to := *b.rule.Target
	from := b.tasks[i].GetMessage()
	if !b.d.cfg.Exists(b.rule.App, to) {
		return outcome{kind: notStarted, reason: fmt.Sprintf("there is no %s %s", to.Kind, to.Name)}
	}
	p, err := b.rule.Payload(b.queue, []*eventspb.Delivery{b.tasks[i].Delivery})
	if err != nil {
		return encodeFailed(err)
	}
	unchanged := bytes.Equal(p.Body, from.GetBody())
	// An event that leaves a queue frees as much as it takes.
	if moves := b.kind == events.KindQueue && len(p.Body) <= len(from.GetBody()); !moves {
		if err := b.reserve(ctx, proto.Size(from)-len(from.GetBody())+len(p.Body)); err != nil {
			return noRoom(err)
		}
	}
	if unchanged && from.GetBlob() != "" {
		p.Body = nil
	}
	m, err := b.d.message(ctx, from, p.ContentType, p.Body, b.d.cfg.Clock.Now())
	if err != nil {
		return outcome{kind: notStarted, reason: err.Error()}
	}
	if unchanged {
		m.Tombstone = from.GetTombstone()
		if from.GetBlob() != "" {
			m.Blob = from.GetBlob()
			m.BlobBytes = from.GetBlobBytes()
		}
	}
	m.Barrier = from.GetBarrier()
	if b.rule.Label != nil {
		m.Attributes[events.AttrSource], m.Attributes[events.AttrType] = b.rule.Label(from)
	}
	keepIdentity(m, from)
	// Only a bus checks the source that a sender has chosen, and this event may not have passed one.
	if source := m.Attributes[events.AttrSource]; b.rule.EntersBus && events.OwnSource(source) {
		m.Attributes[events.AttrSource] = asserted.SenderPrefix + source
	}
	return forwarded(b.d.direct(b.rule.App, to, m))
}

// SendAttempts is the default number of attempts to reach a server outside the cluster.
// With the default backoff, they take about half an hour.
const SendAttempts = 30

// sendRetry returns the retry policy for send queues.
func sendRetry() Retry {
	r := DefaultRetry()
	r.Attempts = SendAttempts
	return r
}

// sendAll processes a batch from a send queue.
func (d *Dispatcher) sendAll(ctx context.Context, app string, w *events.Work, h *holding) {
	b := &batch{
		d: d, holding: h, queue: w.Queue, kind: events.KindSend, tasks: w.Tasks, outcomes: make([]outcome, len(w.Tasks)),
		rule: &Rule{App: app, Retry: sendRetry()},
	}
	ctx, hold := d.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.Event, Name: app})
	defer hold.Release()
	defer b.room.release()
	var sending sync.WaitGroup
	for i, t := range w.Tasks {
		sending.Go(func() {
			o, ok := b.admit(ctx, t)
			if ok {
				o = d.send(ctx, app, t)
			}
			if o.next.GetStream() != "" {
				if err := b.reserve(ctx, proto.Size(t.GetMessage())); err != nil {
					o = noRoom(err)
				}
			}
			b.outcomes[i] = o
		})
	}
	sending.Wait()
	b.finish(ctx)
}

// send sends a message to its URL or receiver, or forwards it if its destination now exists.
func (d *Dispatcher) send(ctx context.Context, app string, t *events.Task) outcome {
	m := t.GetMessage()
	to := Destination{Kind: m.GetAttributes()[attrToKind], Name: m.GetAttributes()[attrTo]}
	if to.Kind == ToURL {
		return d.post(ctx, app, to.Name, t)
	}
	if !d.cfg.Exists(app, to) {
		return outcome{kind: failed, reason: fmt.Sprintf("the destination %s %s does not exist", to.Kind, to.Name)}
	}
	if err := d.permit(app, m.GetAttributes()[attrSender], to); err != nil {
		return outcome{kind: failed, reason: err.Error()}
	}
	if to.Kind == ToConnection {
		return d.notify(ctx, app, to.Name, notify.EventOf(m))
	}
	next := &eventspb.Message{
		Id: m.GetId(), ContentType: m.GetContentType(), Body: m.GetBody(), Blob: m.GetBlob(), BlobBytes: m.GetBlobBytes(),
		Key: m.GetKey(), TimeUnixMs: m.GetTimeUnixMs(), Attributes: map[string]string{},
	}
	if next.Blob != "" {
		next.Body = nil
	}
	for name, value := range m.GetAttributes() {
		if name != attrTo && name != attrToKind && name != attrSender {
			next.Attributes[name] = value
		}
	}
	return forwarded(d.direct(app, to, next))
}

// sendCost estimates the memory that a slow server can tie up on a node with one request or email.
const sendCost = 256 << 10

// reserveSend waits briefly until the app may open another connection to a server outside the cluster.
func (d *Dispatcher) reserveSend(ctx context.Context, app string) (release func(), err error) {
	for start, n := time.Now(), uint32(1); ; n++ {
		release, err = d.cfg.Budget.Reserve(budget.Share{Kind: budget.Event, Name: app}, sendCost)
		if err == nil || time.Since(start) > longWait || !d.sleep(ctx, brokerBackoff(n)) {
			return release, err
		}
	}
}

// notify makes one attempt to send an event to a receiver.
func (d *Dispatcher) notify(ctx context.Context, app, receiver string, e notify.Event) outcome {
	d.calls.Add(1)
	defer d.calls.Add(-1)
	release, err := d.reserveSend(ctx, app)
	if err != nil {
		return outcome{kind: notStarted, reason: err.Error()}
	}
	defer release()
	err = d.cfg.Notify(ctx, app, receiver, e)
	status, answered := errors.AsType[*notify.StatusError](err)
	switch {
	case err == nil:
		return outcome{kind: succeeded}
	case errors.Is(err, state.ErrPaused):
		return outcome{kind: notStarted, reason: err.Error()}
	case answered:
		return classifyStatus(status.Code, status.RetryAfter)
	case errors.Is(err, notify.ErrUndeliverable):
		return outcome{kind: permanent, reason: err.Error()}
	}
	return sendFailed(err)
}

func (d *Dispatcher) post(ctx context.Context, app, url string, t *events.Task) outcome {
	d.calls.Add(1)
	defer d.calls.Add(-1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if t.Revoked != nil {
		defer context.AfterFunc(t.Revoked, cancel)()
	}
	m := t.GetMessage()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(m.GetBody()))
	if err != nil {
		return outcome{kind: permanent, reason: err.Error()}
	}
	if m.GetContentType() != "" {
		req.Header.Set("Content-Type", m.GetContentType())
	}
	if trace := m.GetAttributes()[events.AttrTrace]; trace != "" {
		req.Header.Set("Traceparent", trace)
	}
	req.Header.Set("User-Agent", "covey")
	req.Header.Set("X-Retry", strconv.Itoa(int(t.GetLease().GetAttempt())-1))
	req.Header.Set("X-Retry-Max", strconv.Itoa(SendAttempts-1))
	release, err := d.reserveSend(ctx, app)
	if err != nil {
		return outcome{kind: notStarted, reason: err.Error()}
	}
	defer release()
	start := time.Now()
	resp, err := d.cfg.Sender.Send(ctx, app, req)
	if err != nil {
		return sendFailed(err)
	}
	d.log.Debug().Str("invocation", m.GetId()).Int("status", resp.Status).Int64("took_ms", time.Since(start).Milliseconds()).Msg("sent")
	switch {
	case resp.Status < http.StatusMultipleChoices:
		return outcome{kind: succeeded}
	case resp.Status < http.StatusBadRequest:
		return outcome{kind: permanent, reason: statusReason(resp.Status) + ", and redirects are not followed"}
	default:
		return classifyStatus(resp.Status, resp.Header.Get("Retry-After"))
	}
}
