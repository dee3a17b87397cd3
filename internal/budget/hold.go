package budget

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Hold is everything that one request has reserved. The entry point creates and
// releases it, and the code in between finds it with [From]. It is not safe for
// concurrent use. A nil Hold has no limit.
type Hold struct {
	budget  *Budget
	share   Share
	bytes   int64
	refused bool
	conn    Truster // see Notify
}

// Truster is told that a request's caller has authenticated.
type Truster interface{ Trust() }

// Notify makes the Hold call conn.Trust whenever it is assigned to an app.
func (h *Hold) Notify(conn Truster) { h.conn = conn }

type holdKey struct{}

// Hold returns an empty Hold on a share, and a context that carries it.
func (b *Budget) Hold(ctx context.Context, s Share) (context.Context, *Hold) {
	h := &Hold{budget: b, share: s}
	return context.WithValue(ctx, holdKey{}, h), h
}

// From returns the Hold in ctx, or nil.
func From(ctx context.Context) *Hold {
	h, _ := ctx.Value(holdKey{}).(*Hold)
	return h
}

// Fork returns a context with an empty Hold on the same share, for another goroutine of the request.
// The caller must call release.
func Fork(ctx context.Context) (_ context.Context, release func()) {
	parent := From(ctx)
	if parent == nil {
		return ctx, func() {}
	}
	ctx, h := parent.budget.Hold(ctx, parent.share)
	return ctx, h.Release
}

// Take reserves n more bytes, or returns an error that wraps [ErrExhausted].
func (h *Hold) Take(n int64) error {
	if h == nil || n <= 0 {
		return nil
	}
	if err := h.budget.take(h.share, n); err != nil {
		h.refused = true
		return err
	}
	h.bytes += n
	return nil
}

// Give returns n of the reserved bytes before the request has ended.
func (h *Hold) Give(n int64) {
	if h != nil {
		h.budget.give(h.share, n)
		h.bytes -= n
	}
}

// Small is the size up to which a response needs no reservation, because the limits on
// connections and calls already bound the total.
const Small = 8 << 10

// Cover raises the reservation to n bytes for a response. It reuses the request's
// bytes, so a full share does not fail the calls that it has already admitted.
func (h *Hold) Cover(n int64) error {
	if h == nil || n <= Small {
		return nil
	}
	return h.Take(n - h.bytes)
}

// CoverDescriptor raises the reservation to [Budget.DescriptorCost].
func (h *Hold) CoverDescriptor() error {
	if h == nil {
		return nil
	}
	if err := h.Take(h.budget.DescriptorCost() - h.bytes); err != nil {
		return fmt.Errorf("%w; open requests also count towards the node's `ulimit -n`", err)
	}
	return nil
}

// Assign moves the reservation to another share, once the caller is known.
func (h *Hold) Assign(kind Kind, name string) error {
	if h != nil && kind == App && h.conn != nil {
		h.conn.Trust()
	}
	if h == nil || h.share == (Share{kind, name}) {
		return nil
	}
	n := h.bytes
	h.Release()
	h.share = Share{kind, name}
	return h.Take(n)
}

// Share returns who pays for the reservation.
func (h *Hold) Share() Share {
	if h == nil {
		return Share{}
	}
	return h.share
}

// Bytes returns the size of the reservation.
func (h *Hold) Bytes() int64 {
	if h == nil {
		return 0
	}
	return h.bytes
}

// Trusted reports whether the caller may reserve bytes that it has not sent yet.
func (h *Hold) Trusted() bool { return h == nil || h.share.Kind == App }

// Refused reports whether a reservation has failed.
func (h *Hold) Refused() bool { return h.refused }

// Release returns all bytes to the budget. The Hold can be used again.
func (h *Hold) Release() {
	h.budget.give(h.share, h.bytes)
	h.bytes = 0
}

// ReadAll is like [io.ReadAll], but reserves its buffer as it grows. The reservation
// includes room for one decoded copy.
func ReadAll(ctx context.Context, r io.Reader) ([]byte, error) { return ReadExpected(ctx, r, 0) }

// ReadExpected is ReadAll for about size bytes. If the caller is trusted, the buffer begins with that size, up to 512 KiB.
func ReadExpected(ctx context.Context, r io.Reader, size int64) ([]byte, error) {
	const least, most = 1 << 10, 512 << 10
	hold := From(ctx)
	first := int64(least)
	if hold.Trusted() {
		first = max(min(size+1, most), least) // the read that finds the end needs room too
	}
	if err := hold.Take(2 * (first - least)); err != nil {
		return nil, err
	}
	buf := make([]byte, 0, first)
	for {
		if len(buf) == cap(buf) {
			if err := hold.Take(2 * int64(len(buf))); err != nil {
				return nil, err
			}
			buf = append(make([]byte, 0, 2*len(buf)), buf...)
		}
		n, err := r.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		if errors.Is(err, io.EOF) {
			return buf, nil
		} else if err != nil {
			return nil, err
		}
	}
}
