package dispatch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// maxStoredBodies limits a payload in memory, in multiples of MaxBody. A destination record holds both a request and
	// its response, and JSON may take six bytes for each of theirs.
	maxStoredBodies = 16
	// minStoredLimit leaves room for a connector's largest message, which does not depend on MaxBody.
	minStoredLimit = 96 << 20
)

// errNoTurn means that the node has enough payloads, so that a message should go back before any of its bytes move.
var errNoTurn = errors.New("the node has fetched enough payloads")

// fetch is a batch's turn to fetch its stored payloads.
type fetch struct {
	began time.Time
	// done ends the turn. It is nil if the batch has been refused one.
	done func()
}

// isStored reports whether a message's payload is outside it.
func isStored(m *eventspb.Message) bool {
	return byReference(m) || m.GetBlob() != "" && len(m.GetBody()) == 0
}

// load fetches a stored payload before its call takes a place: into the message's Body, or into b.input if it is too large.
func (b *batch) load(ctx context.Context, t *events.Task) error {
	m := t.GetMessage()
	if (byReference(m) || m.GetOutput() != nil) && (b.kind != events.KindAsync || b.d.cfg.Objects == nil) {
		return &unusableError{"only an asynchronous call can have its payload or its response by reference"}
	}
	if err := b.checkBucket("output", m.GetOutput()); err != nil || !isStored(m) {
		return err
	}
	data, err := b.findPayload(ctx, m)
	if err != nil {
		return err
	}
	fits := data.GetBytes() <= b.d.cfg.MaxBody || !byReference(m)
	if !fits && (b.rule.Check != nil || b.rule.Filter != nil || b.rule.Durable) {
		return &unusableError{fmt.Sprintf("the payload has %d bytes, but a function that is durable or has a schema takes at most %d", data.GetBytes(), b.d.cfg.MaxBody)}
	}
	if !b.beginFetch(t, data) {
		return errNoTurn
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.d.draining, cancel)()
	if t.Revoked != nil {
		defer context.AfterFunc(t.Revoked, cancel)()
	}
	if fits {
		m.Body, err = b.d.read(ctx, data)
		return err
	}
	call := b.callOf(t.Delivery)
	call.Input = new(plugins.Input)
	for _, p := range data.GetPieces() {
		call.Input.Pieces = append(call.Input.Pieces, plugins.Piece{Digest: [sha256.Size]byte(p.GetDigest()), Bytes: p.GetBytes()})
	}
	input, release, err := b.d.cfg.Invoker.Fetch(ctx, call)
	if err != nil {
		return err
	}
	b.input = input
	b.onEnd = append(b.onEnd, release)
	return nil
}

// loadFailed returns the outcome of a task after an error of load.
func loadFailed(t *events.Task, err error) outcome {
	if o, revoked := revokedOutcome(t.Revoked); revoked {
		return o
	}
	_, unusable := errors.AsType[*unusableError](err)
	switch {
	case errors.Is(err, errNoTurn):
		return outcome{kind: heldBack}
	case unusable, errors.Is(err, frame.ErrTooLarge):
		return outcome{kind: permanent, reason: err.Error()}
	case errors.Is(err, blob.ErrLost):
		return outcome{kind: permanent, reason: events.ReasonLost}
	}
	return outcome{kind: notStarted, reason: err.Error()}
}

// beginFetch reports whether the batch may fetch its stored payloads, of which data is the first.
func (b *batch) beginFetch(t *events.Task, data *eventspb.Object) bool {
	callsFunction := b.rule.Function != "" && !b.rule.Durable
	if b.fetch != nil || !b.leased || !callsFunction {
		return b.fetch == nil || b.fetch.done != nil
	}
	size := data.GetBytes() - int64(len(data.GetBody())) // a tiny object has arrived with its item
	for _, other := range b.tasks {
		if other != t {
			size += other.GetMessage().GetBlobBytes()
		}
	}
	offer, needsPlace := b.d.cfg.Invoker.Offer(b.callOf(t.Delivery))
	if !needsPlace { // only the bytes limit its fetch
		offer.Now = math.MaxInt32
	}
	b.fetch = &fetch{began: time.Now(), done: b.holding.beginFetch(size, offer)}
	if size > 0 && b.patience == briefWait {
		b.patience = untilWanted
	}
	return b.fetch.done != nil
}

// endFetch ends the batch's turn to fetch, if it has one. Another node would need as long for the payloads, so
// the batch waits that long for room before it is offered.
func (b *batch) endFetch() {
	if b.fetch != nil && b.fetch.done != nil {
		b.fetch.done()
		b.offerAt = time.Now().Add(time.Since(b.fetch.began))
	}
}

// findPayload returns the data that a message refers to. An object's data stays readable until the batch ends.
func (b *batch) findPayload(ctx context.Context, m *eventspb.Message) (*eventspb.Object, error) {
	name := m.GetInput()
	if name == nil {
		return storedData(m)
	}
	if err := b.checkBucket("input", name); err != nil {
		return nil, err
	}
	o, err := b.d.cfg.Objects.Get(ctx, b.bucketOf(name), name.GetKey())
	switch {
	case errors.Is(err, bucket.ErrNotFound), errors.Is(err, events.ErrDeleted):
		return nil, &unusableError{fmt.Sprintf("its input, %q in bucket %s, does not exist", name.GetKey(), name.GetBucket())}
	case err != nil:
		return nil, fmt.Errorf("find the call's input: %w", err)
	case name.GetEtag() != "" && name.GetEtag() != o.GetEtag():
		return nil, &unusableError{fmt.Sprintf("its input, %q in bucket %s, has changed: its ETag is now %s", name.GetKey(), name.GetBucket(), o.GetEtag())}
	}
	if err := checkPieces(o.Object); err != nil {
		return nil, err
	}
	b.onEnd = append(b.onEnd, b.d.cfg.Objects.Pin(b.rule.App, o.Object))
	return o.Object, nil
}

// storedData returns the data of a message whose payload is in a blob, or in pieces.
func storedData(m *eventspb.Message) (*eventspb.Object, error) {
	data := &eventspb.Object{Bytes: m.GetBlobBytes(), Pieces: m.GetPieces()}
	if m.GetBlob() != "" {
		digest, _ := hex.DecodeString(m.GetBlob()) // the store has checked it
		data.Pieces = []*eventspb.Piece{{Digest: digest, Bytes: m.GetBlobBytes()}}
	}
	return data, checkPieces(data)
}

// checkPieces returns blob.ErrLost unless data has digests, and sizes that add up. Any node may have written it.
func checkPieces(data *eventspb.Object) error {
	left := data.GetBytes() - int64(len(data.GetBody()))
	for _, piece := range data.GetPieces() {
		if len(piece.GetDigest()) != sha256.Size || piece.GetBytes() < 0 || piece.GetBytes() > left {
			return fmt.Errorf("%w: the event's payload has an invalid piece", blob.ErrLost)
		}
		left -= piece.GetBytes()
	}
	if left != 0 {
		return fmt.Errorf("%w: the event's payload does not have its %d bytes", blob.ErrLost, data.GetBytes())
	}
	return nil
}

// read returns data that has passed checkPieces, or frame.ErrTooLarge if that does not fit in memory.
func (d *Dispatcher) read(ctx context.Context, data *eventspb.Object) ([]byte, error) {
	if limit := max(maxStoredBodies*d.cfg.MaxBody, minStoredLimit); data.GetBytes() > limit {
		return nil, fmt.Errorf("%w: the event's payload has %d bytes, and the limit is %d", frame.ErrTooLarge, data.GetBytes(), limit)
	}
	if err := budget.From(ctx).Take(2 * data.GetBytes()); err != nil { // the call holds an encoded copy
		return nil, err
	}
	body := bytes.NewBuffer(make([]byte, 0, data.GetBytes()+bytes.MinRead))
	body.Write(data.GetBody())
	for _, piece := range data.GetPieces() {
		r, err := d.cfg.Blobs.Open(ctx, hex.EncodeToString(piece.GetDigest()))
		if err != nil {
			return nil, fmt.Errorf("fetch event payload: %w", err)
		}
		n, err := body.ReadFrom(io.LimitReader(r, piece.GetBytes()+1))
		_ = r.Close() // read-only
		if err != nil {
			return nil, fmt.Errorf("read event payload: %w", err)
		}
		if n != piece.GetBytes() {
			return nil, fmt.Errorf("%w: the event's payload does not have its %d bytes", blob.ErrLost, data.GetBytes())
		}
	}
	return body.Bytes(), nil
}

// loadBody fetches a message's payload if that is in a blob.
func (d *Dispatcher) loadBody(ctx context.Context, m *eventspb.Message) error {
	if !isStored(m) {
		return nil
	}
	data, err := storedData(m)
	if err != nil {
		return err
	}
	m.Body, err = d.read(ctx, data)
	return err
}
