package rest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/idleio"
	"github.com/covey-dev/covey/node/api/httpserver"
	"github.com/covey-dev/covey/node/client/wire"
)

// Bodies reads request bodies into pooled buffers. It is safe for concurrent use.
type Bodies struct {
	// Max is the size limit of a body, in bytes.
	Max int64
	// Timeout is that of [Paced].
	Timeout time.Duration

	classes [maxClass - minClass + 1]sync.Pool // of *[]byte
}

// Buffer sizes are powers of two with exponents in this range.
const (
	minClass = 14 // 16 KiB
	maxClass = 24 // 16 MiB
)

// class returns the pool for n bytes, or -1 when n is too large to keep.
func class(n int64) int {
	for c := range maxClass - minClass + 1 {
		if n <= 1<<(minClass+c) {
			return c
		}
	}
	return -1
}

// Capacity returns the memory that a pooled buffer of n bytes takes.
func Capacity(n int64) int64 {
	if c := class(n); c >= 0 {
		return 1 << (minClass + c)
	}
	return n
}

// Get returns a buffer of exactly n bytes whose content is undefined.
func (b *Bodies) Get(n int64) []byte {
	c := class(n)
	if c < 0 {
		return make([]byte, n)
	}
	if p, ok := b.classes[c].Get().(*[]byte); ok {
		return (*p)[:n]
	}
	return make([]byte, n, 1<<(minClass+c))
}

// Put returns a buffer from Get or Read to its pool. It ignores slices whose capacity
// matches no pool.
func (b *Bodies) Put(buf []byte) {
	n := int64(cap(buf))
	c := class(n)
	if c < 0 || n != 1<<(minClass+c) {
		return
	}
	b.classes[c].Put(&buf)
}

var (
	errBodyCut  = &requestError{status: http.StatusBadRequest, code: wire.CodeBadRequest, detail: "the body ends before its stated length"}
	errBodySlow = &requestError{status: http.StatusRequestTimeout, code: wire.CodeRequestTimeout, detail: "the body did not arrive in time"}
	errBodyBad  = &requestError{status: http.StatusBadRequest, code: wire.CodeBadRequest, detail: "the body is malformed"}
)

func (b *Bodies) tooLarge(size string) error {
	return Error(http.StatusRequestEntityTooLarge, wire.CodeTooLarge, fmt.Sprintf(
		"the body has %s bytes and the node allows %d; put the data in a bucket, or raise `covey start --max-body`", size, b.Max))
}

// Read reads the whole body into small if it fits, and into a pooled buffer otherwise.
// It rejects a declared length above Max without reading, so a client that waits for
// "100 Continue" never sends the body.
func (b *Bodies) Read(w http.ResponseWriter, r *http.Request, small []byte) ([]byte, error) {
	n := r.ContentLength
	switch {
	case n == 0:
		SetReadDeadline(w, time.Time{})
		return nil, nil
	case n > b.Max:
		return nil, b.tooLarge(strconv.FormatInt(n, 10))
	case n < 0:
		return b.readGrowing(w, r, small, b.Max+1)
	case n > int64(len(small)) && !budget.From(r.Context()).Trusted():
		return b.readGrowing(w, r, small, n)
	}
	from := io.Reader(r.Body)
	if n > httpserver.MinRate {
		from = Paced(w, r, b.Timeout, n)
	}
	body := small[:min(n, int64(len(small)))]
	if n > int64(len(small)) {
		if err := budget.From(r.Context()).Take(Capacity(n)); err != nil {
			return nil, err
		}
		body = b.Get(n)
	}
	if _, err := io.ReadFull(from, body); err != nil {
		b.Put(body)
		return nil, BodyError(err)
	}
	SetReadDeadline(w, time.Time{})
	return body, nil
}

// readGrowing reads up to limit bytes, doubling the buffer as they arrive.
func (b *Bodies) readGrowing(w http.ResponseWriter, r *http.Request, small []byte, limit int64) ([]byte, error) {
	from := Paced(w, r, b.Timeout, limit)
	body := small
	filled := 0
	for int64(filled) < limit {
		if filled == len(body) {
			size := min(max(2*int64(filled), 1<<minClass), limit)
			if err := budget.From(r.Context()).Take(Capacity(size) - int64(filled)); err != nil {
				b.Put(body)
				return nil, err
			}
			larger := b.Get(size)
			copy(larger, body[:filled])
			b.Put(body)
			body = larger
		}
		n, err := from.Read(body[filled:])
		filled += n
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			b.Put(body)
			return nil, BodyError(err)
		}
	}
	if int64(filled) > b.Max {
		b.Put(body)
		return nil, b.tooLarge("more than " + strconv.FormatInt(b.Max, 10))
	}
	SetReadDeadline(w, time.Time{})
	return body[:filled], nil
}

// Paced returns a request's body of at most size bytes. For a caller that has authenticated, it fails only if it pauses
// for timeout. For any other it must be complete within that and [httpserver.TransferTime]. The caller clears the deadline.
func Paced(w http.ResponseWriter, r *http.Request, timeout time.Duration, size int64) io.ReadCloser {
	if !budget.From(r.Context()).Trusted() {
		SetReadDeadline(w, time.Now().Add(timeout+httpserver.TransferTime(size)))
		return r.Body
	}
	return struct {
		io.Reader
		io.Closer
	}{idleio.NewReader(w, r.Body, timeout), r.Body}
}

// bodyPause is how long a body for ReadAll may stand still.
const bodyPause = 30 * time.Second

// ReadAll reads a body of at most limit bytes within the request's budget. A large one may take any time if its caller has authenticated.
func ReadAll(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	body := r.Body
	if large := r.ContentLength > httpserver.MinRate || r.ContentLength < 0; large && budget.From(r.Context()).Trusted() {
		body = Paced(w, r, bodyPause, limit)
	}
	return budget.ReadExpected(r.Context(), http.MaxBytesReader(w, body, limit), min(r.ContentLength, limit))
}

// BodyError classifies a read error as a timeout, a truncated body or a malformed one.
// It leaves a refusal by the budget or by a size limit unchanged.
func BodyError(err error) error {
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge || errors.Is(err, budget.ErrExhausted) {
		return err
	}
	if timeout, ok := errors.AsType[interface {
		error
		Timeout() bool
	}](err); ok && timeout.Timeout() {
		return errBodySlow
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errBodyCut
	}
	return errBodyBad
}

// deadlines is implemented by net/http's response writers. Unlike
// http.NewResponseController, a type assertion does not allocate.
type deadlines interface {
	SetReadDeadline(deadline time.Time) error
}

// SetReadDeadline sets the deadline for reading the request. The zero time clears it.
func SetReadDeadline(w http.ResponseWriter, deadline time.Time) {
	if d, ok := w.(deadlines); ok {
		// This fails only on a closed connection, which the next read reports.
		_ = d.SetReadDeadline(deadline)
	}
}
