// Package publish writes events to queues, topics, buses and streams, and reads their
// payloads back.
//
// An acknowledged event and its payload are on disk on a majority of replicas. A large
// payload is written to the blob store first, so a message never references a missing
// blob.
package publish

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

var (
	// ErrNoSource means that there is no such source.
	ErrNoSource = errdefs.New(errdefs.ErrNotFound, "no such source")
	// ErrKind is returned for an attempt to publish to a bucket or table.
	ErrKind = errdefs.New(errdefs.ErrInvalid, "buckets, tables and postgres sources only emit change events")
)

// Log is the part of the broker that a Publisher writes to.
type Log interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
}

// Blobs stores payloads that are too large for a message.
type Blobs interface {
	// Put returns once the payload is durable.
	Put(ctx context.Context, r io.Reader) (digest string, size int64, err error)
	Open(ctx context.Context, digest string) (io.ReadCloser, error)
}

// Control provides the source definitions.
type Control interface {
	View() *state.View
	// Consistent returns a view that includes every acknowledged write.
	Consistent(ctx context.Context) (*state.View, error)
}

// Event is an event to publish. Publish does not retain it.
type Event struct {
	// ID is generated if it is empty.
	ID string
	// Key orders events: those with the same key are delivered in order.
	Key         string
	ContentType string
	// Attributes may include the events.Attr names and custom ones.
	Attributes map[string]string
	Body       []byte
	// Delay applies only to queues. A negative value selects the queue's default.
	Delay time.Duration
	// Dedup suppresses later events with the same value and source for
	// events.DedupWindow.
	Dedup string
	// Group, Priority and Replace apply only to the queues that the cluster stores itself. With Replace, the
	// message takes the place of the waiting one with its Dedup.
	Group    string
	Priority eventspb.Priority
	Replace  bool
	// Own marks an event that Covey itself reports. On a bus, no other may have an [events.OwnSource].
	Own bool
}

// Publisher publishes events. It is safe for concurrent use.
type Publisher struct {
	log     Log
	blobs   Blobs
	control Control
	clock   clock.Clock
}

// New returns a Publisher.
func New(log Log, blobs Blobs, control Control, clock clock.Clock) *Publisher {
	return &Publisher{log: log, blobs: blobs, control: control, clock: clock}
}

// Publish stores the events atomically and returns their receipts, in order, once they
// are durable.
func (p *Publisher) Publish(ctx context.Context, to state.SourceKey, all ...Event) ([]*eventspb.Receipt, error) {
	return p.PublishOnce(ctx, "", to, all...)
}

// PublishOnce is an idempotent Publish. Within events.DedupWindow, a retry with the
// same request ID and source adds nothing and returns the same receipts.
func (p *Publisher) PublishOnce(ctx context.Context, request string, to state.SourceKey, all ...Event) ([]*eventspb.Receipt, error) {
	ctx, write := events.BeginWrite(ctx, string(to.App))
	defer write.End()
	if to.Kind == state.BucketSource || to.Kind == state.TableSource || to.Kind == state.PostgresSource {
		return nil, fmt.Errorf("publish to %s: %w", to, ErrKind)
	}
	source, err := p.Source(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("publish: %w", err)
	}
	name := events.SourceName(source)
	now := p.clock.Now()
	appends := make([]*eventspb.Append, len(all))
	room := maxInlineTotal
	for i := range all {
		e := &all[i]
		if err := checkSource(to.Kind, e); err != nil {
			return nil, fmt.Errorf("publish to %s: %w", to, err)
		}
		if err := checkQueueOptions(source, e); err != nil {
			return nil, fmt.Errorf("publish to %s: %w", to, err)
		}
		m, err := p.message(ctx, e, now, min(events.MaxInlineBody, room))
		if err != nil {
			return nil, fmt.Errorf("publish to %s: %w", to, err)
		}
		room -= len(m.GetBody())
		a := &eventspb.Append{Dedup: e.Dedup}
		appends[i] = a
		if to.Kind != state.QueueSource {
			a.Stream = name
			a.Message = events.Encode(m)
			continue
		}
		if source.GetOrdered() && m.GetKey() == "" {
			m.Key = events.KeyOrdered
		}
		if e.Replace {
			a.Replace = new(eventspb.Replace)
		}
		a.Queue = name
		a.Message = events.Encode(m)
		delay := e.Delay
		if delay < 0 {
			delay = time.Duration(source.GetDelayMs()) * time.Millisecond
		}
		if delay > 0 {
			a.DelayMs = delay.Milliseconds()
		}
	}
	txn := &eventspb.Txn{Appends: appends}
	if request != "" {
		txn.Dedup = fmt.Sprintf("%s@%d/%d/%s", name, source.GetCreatedUnixMs(), len(all), request)
	}
	out, err := p.log.Commit(ctx, txn)
	if err != nil {
		return nil, fmt.Errorf("publish to %s: %w", to, err)
	}
	return out.GetReceipts(), nil
}

// Source returns a source's definition. If the local view lacks it, Source does a
// consistent read, because another node may just have created it.
func (p *Publisher) Source(ctx context.Context, key state.SourceKey) (*clusterpb.Source, error) {
	if source := p.control.View().Source(key); source != nil {
		return source, nil
	}
	view, err := p.control.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	if source := view.Source(key); source != nil {
		return source, nil
	}
	create := state.SourceCommand("create", string(key.App), string(key.Kind), key.Name)
	return nil, fmt.Errorf("%w: %.200s; create it with `%.200s`", ErrNoSource, key, create)
}

// checkSource rejects an event that a bus's triggers would take for one of Covey's, as EventBridge does for "aws.".
func checkSource(to state.SourceKind, e *Event) error {
	if source := e.Attributes[events.AttrSource]; to == state.BusSource && !e.Own && events.OwnSource(source) {
		return fmt.Errorf(`%w: the source %.80q is reserved for Covey's own events; choose another, such as "shop.orders"`, events.ErrInvalid, source)
	}
	return nil
}

// checkQueueOptions rejects the options that a source could not honor.
func checkQueueOptions(source *clusterpb.Source, e *Event) error {
	if source.GetKind() == string(state.QueueSource) || e.Group == "" && e.Priority == eventspb.Priority_PRIORITY_NORMAL && !e.Replace {
		return nil
	}
	return errdefs.New(events.ErrInvalid, "a group, a priority and replace need a queue")
}

// check rejects an event that could not be delivered unchanged.
func check(e *Event) error {
	if e.Delay > events.MaxDelay {
		return fmt.Errorf("%w: the delay is %v; the limit is 366 days", events.ErrInvalid, e.Delay)
	}
	if e.ContentType == store.ChangeType {
		return fmt.Errorf("%w: the content type %s is reserved for changes of buckets and tables; choose another", events.ErrInvalid, e.ContentType)
	}
	for _, text := range [...]string{e.ID, e.Key, e.ContentType, e.Dedup} {
		if !utf8.ValidString(text) {
			return fmt.Errorf("%w: %.80q is not UTF-8", events.ErrInvalid, text)
		}
	}
	for name, value := range e.Attributes {
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return fmt.Errorf("%w: the attribute %.80q: %.80q is not UTF-8", events.ErrInvalid, name, value)
		}
	}
	return nil
}

// maxInlineTotal limits the inline payload bytes in one request. The request is a
// single transaction, which must fit in 448 KiB including metadata.
const maxInlineTotal = 320 << 10

// message converts an event to a message. A payload of more than limit bytes goes to
// the blob store.
func (p *Publisher) message(ctx context.Context, e *Event, now time.Time, limit int) (*eventspb.Message, error) {
	if err := check(e); err != nil {
		return nil, err
	}
	m := &eventspb.Message{
		Id: e.ID, Key: e.Key, ContentType: e.ContentType, Attributes: e.Attributes, TimeUnixMs: now.UnixMilli(), Group: e.Group, Priority: e.Priority,
	}
	if m.GetId() == "" {
		m.Id = ulid.Make().String()
	}
	if len(e.Body) <= limit {
		m.Body = e.Body
		return m, nil
	}
	digest, size, err := p.blobs.Put(ctx, bytes.NewReader(e.Body))
	if err != nil {
		return nil, fmt.Errorf("store event payload: %w", err)
	}
	m.Blob = digest
	m.BlobBytes = size
	return m, nil
}

// Payload returns a message's payload, reading it from the blob store if necessary. It
// returns errdefs.ErrTooLarge for a blob of more than limit bytes.
func (p *Publisher) Payload(ctx context.Context, m *eventspb.Message, limit int64) ([]byte, error) {
	if m.GetBlob() == "" && len(m.GetPieces()) == 0 {
		return m.GetBody(), nil
	}
	if m.GetBlobBytes() > limit || len(m.GetPieces()) > 0 {
		return nil, fmt.Errorf("the payload is %w", errdefs.ErrTooLarge)
	}
	if m.GetBlobBytes() < 0 { // any node may have written the message
		return nil, fmt.Errorf("%w: the event's payload has a negative size", blob.ErrLost)
	}
	if err := budget.From(ctx).Take(m.GetBlobBytes()); err != nil {
		return nil, err
	}
	r, err := p.blobs.Open(ctx, m.GetBlob())
	if err != nil {
		return nil, fmt.Errorf("open event payload: %w", err)
	}
	defer r.Close()
	body := make([]byte, m.GetBlobBytes())
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, fmt.Errorf("read event payload: %w", err)
	}
	return body, nil
}
