package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
)

const (
	// maxInlineHistory is the size from which a history keeps its payloads in blobs, because nodes
	// hold the rest in memory.
	maxInlineHistory = 4 << 20
	// tinyPayload is the size of a reference to a blob.
	tinyPayload = 80
)

func inline(data []byte) *durablepb.Payload {
	return &durablepb.Payload{Data: data, Size: int64(len(data))}
}

func optional(text *string) *durablepb.Payload {
	if text == nil {
		return nil
	}
	return inline([]byte(*text))
}

// spill moves the payloads that a transaction has no room for into one blob. It returns the item that
// references the blob, or nil. That item is apart from the record, so that discarding a lost blob
// leaves the history readable.
func (e *Engine) spill(ctx context.Context, c *change) (*eventspb.Put, error) {
	room := min(events.MaxInlineBody, maxInlineHistory-int(c.head.InlineBytes))
	var parts []io.Reader
	var moved []*durablepb.Payload
	var offset int64
	place := func(p *durablepb.Payload) *durablepb.Payload {
		if size := len(p.GetData()); size <= max(room, tinyPayload) {
			room -= size
			return p
		}
		part := &durablepb.Payload{Offset: offset, Size: p.Size}
		parts = append(parts, bytes.NewReader(p.Data))
		moved = append(moved, part)
		offset = offset + p.Size
		return part
	}
	for _, entry := range c.entries {
		if op := entry.Operation; op != nil {
			op.Input = place(op.Input)
			op.Result = place(op.Result)
			op.Error = place(op.Error)
		}
		entry.Error = place(entry.Error)
	}
	if len(moved) == 0 {
		return nil, nil
	}
	digest, _, err := e.cfg.Blobs.Put(ctx, io.MultiReader(parts...))
	if err != nil {
		return nil, fmt.Errorf("store the payloads of execution %s: %w", c.head.Name, err)
	}
	for _, p := range moved {
		p.Blob = digest
	}
	ref := RefOf(c.head)
	key := fmt.Sprintf("%sblob/%d/%s", ref.history(), c.head.Entries, c.head.Name) // `covey cluster lost list` shows the name
	return &eventspb.Put{Keyspace: ref.keyspace(), Key: key, Blobs: []string{digest}, BlobBytes: uint64(offset)}, nil
}

// Payload returns the bytes of a payload, which may be nil. The caller must not change them. It
// charges the budget in ctx for them and for two encoded copies.
func (e *Engine) Payload(ctx context.Context, p *durablepb.Payload) ([]byte, error) {
	if p.GetSize() <= tinyPayload && p.GetBlob() == "" {
		return p.GetData(), nil
	}
	if err := budget.From(ctx).Take(3 * p.Size); err != nil {
		return p.Data, err
	}
	if p.Blob == "" {
		return p.Data, nil
	}
	r, err := e.cfg.Blobs.OpenAt(ctx, p.Blob, p.Offset)
	if err != nil {
		return nil, fmt.Errorf("open an execution's payload: %w", err)
	}
	defer r.Close()
	data := make([]byte, p.Size)
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, fmt.Errorf("read an execution's payload: %w", err)
	}
	return data, nil
}

// Failure is like Payload for an error. It returns nil if p is nil.
func (e *Engine) Failure(ctx context.Context, p *durablepb.Payload) (f *Failure, err error) {
	data, err := e.Payload(ctx, p)
	if err == nil && p != nil {
		err = json.Unmarshal(data, &f)
	}
	return f, err
}

// weight estimates the size of an operation in a response.
func weight(op *durablepb.Operation) int64 {
	return 1<<10 + op.GetInput().GetSize() + op.GetResult().GetSize() + op.GetError().GetSize()
}
