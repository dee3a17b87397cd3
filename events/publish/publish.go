// Package publish takes events of people and programs into queues, topics, buses and
// streams, and gives their contents back.
//
// An event that was answered for is on the disks of a majority, its content included. A
// content that is too large for a message goes to the blob store first, so that no event
// names one that is not there.
package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
)

var (
	// ErrNoSource means that there is no such source.
	ErrNoSource = errors.New("no such source")
	// ErrKind means that buckets and tables tell of changes only: nobody publishes there.
	ErrKind = errors.New("events of buckets and tables come from their changes")
)

// Log is the part of the event plane that is written to.
type Log interface {
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
}

// Blobs keeps contents that are too large for a message.
type Blobs interface {
	// Put returns once the content is durable.
	Put(ctx context.Context, r io.Reader) (digest string, size int64, err error)
	Open(ctx context.Context, digest string) (io.ReadCloser, error)
}

// Control is the part of the control state that has the definitions of sources.
type Control interface {
	View() *state.View
	// Consistent returns a state that no acknowledged write is missing from.
	Consistent(ctx context.Context) (*state.View, error)
}

// Event is what somebody publishes. Its memory is the caller's again when Publish
// returns.
type Event struct {
	// ID is chosen here if it is empty.
	ID string
	// Key puts events with the same one in order.
	Key         string
	ContentType string
	// Attributes are events.Attr… and any others.
	Attributes map[string]string
	Body       []byte
	// Delay is for queues; negative means the queue's own.
	Delay time.Duration
	// Dedup makes a second event with the same one, to the same source within
	// events.DedupWindow, disappear.
	Dedup string
}

// Publisher is made with New and safe for concurrent use.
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

// Publish takes all events or none, and returns when they are durable. Receipts are in
// the order of the events.
func (p *Publisher) Publish(ctx context.Context, to state.SourceKey, all ...Event) ([]*eventspb.Receipt, error) {
	return p.PublishOnce(ctx, "", to, all...)
}

// PublishOnce is Publish for a request that may come again: a second one with the same id,
// to the same source within events.DedupWindow, adds nothing and gets the same receipts.
func (p *Publisher) PublishOnce(ctx context.Context, request string, to state.SourceKey, all ...Event) ([]*eventspb.Receipt, error) {
	if to.Kind == state.BucketSource || to.Kind == state.TableSource {
		return nil, fmt.Errorf("publish to %s: %w", to, ErrKind)
	}
	source, err := p.source(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("publish to %s: %w", to, err)
	}
	now := p.clock.Now()
	appends, room := make([]*eventspb.Append, len(all)), togetherMax
	for i := range all {
		e := &all[i]
		m, err := p.message(ctx, e, now, min(events.BodyMax, room))
		if err != nil {
			return nil, fmt.Errorf("publish to %s: %w", to, err)
		}
		room -= len(m.GetBody())
		a := &eventspb.Append{Dedup: e.Dedup}
		appends[i] = a
		if to.Kind != state.QueueSource {
			a.Stream, a.Message = to.String(), events.Encode(m)
			continue
		}
		if source.GetOrdered() && m.GetKey() == "" {
			m.Key = events.KeyOrdered
		}
		a.Queue, a.Message = to.String(), events.Encode(m)
		delay := e.Delay
		if delay < 0 {
			delay = time.Duration(source.GetDelayMs()) * time.Millisecond
		}
		if delay > 0 {
			a.NotBeforeUnixMs = now.Add(delay).UnixMilli()
		}
	}
	txn := &eventspb.Txn{Appends: appends}
	if request != "" {
		txn.Dedup = fmt.Sprintf("%s@%d/%d/%s", to, source.GetCreatedUnixMs(), len(all), request)
	}
	out, err := p.log.Commit(ctx, txn)
	if err != nil {
		return nil, fmt.Errorf("publish to %s: %w", to, err)
	}
	return out.GetReceipts(), nil
}

// source returns a source's definition. Only for one that is not known here the cluster is
// asked: it may have been made a moment ago through another node.
func (p *Publisher) source(ctx context.Context, key state.SourceKey) (*clusterpb.Source, error) {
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
	return nil, ErrNoSource
}

// check refuses an event that could not be told again as it came.
func check(e *Event) error {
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

// togetherMax is how much of contents one request writes with its messages. They are one
// transaction, which may have no more than 448 KiB with all that is said beside them.
const togetherMax = 320 << 10

// message makes the message of an event. A content of more than most bytes goes to the blob
// store.
func (p *Publisher) message(ctx context.Context, e *Event, now time.Time, most int) (*eventspb.Message, error) {
	if err := check(e); err != nil {
		return nil, err
	}
	m := &eventspb.Message{
		Id: e.ID, Key: e.Key, ContentType: e.ContentType, Attributes: e.Attributes, TimeUnixMs: now.UnixMilli(),
	}
	if m.GetId() == "" {
		m.Id = ulid.Make().String()
	}
	if len(e.Body) <= most {
		m.Body = e.Body
		return m, nil
	}
	digest, size, err := p.blobs.Put(ctx, bytes.NewReader(e.Body))
	if err != nil {
		return nil, fmt.Errorf("store the event's content: %w", err)
	}
	m.Blob, m.BlobBytes = digest, size
	return m, nil
}

// Content returns the content of a message, from wherever it lies. ErrTooLarge is
// returned for one with more than most bytes.
func (p *Publisher) Content(ctx context.Context, m *eventspb.Message, most int64) ([]byte, error) {
	if m.GetBlob() == "" {
		return m.GetBody(), nil
	}
	if m.GetBlobBytes() > most {
		return nil, ErrTooLarge
	}
	r, err := p.blobs.Open(ctx, m.GetBlob())
	if err != nil {
		return nil, fmt.Errorf("open the event's content: %w", err)
	}
	defer r.Close()
	body := make([]byte, m.GetBlobBytes())
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, fmt.Errorf("read the event's content: %w", err)
	}
	return body, nil
}

// ErrTooLarge means that a content is larger than the caller wants to have.
var ErrTooLarge = errors.New("the content is too large")
