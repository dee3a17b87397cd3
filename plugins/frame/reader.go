package frame

import (
	"bufio"
	"fmt"
	"io"
)

// readBuffer is large enough for dozens of small frames per system call, and small enough that a thousand
// idle instances cost sixteen megabytes.
const readBuffer = 16 << 10

// Reader reads frames from a byte stream. Use [Reader.Next], or [Reader.Header]
// followed by [Reader.Payload] to supply your own buffer. It is not safe for concurrent
// use.
type Reader struct {
	r    *bufio.Reader
	pool *Pool
	left int // unread bytes of the current payload
}

// NewReader returns a Reader on r with buffers from pool.
func NewReader(r io.Reader, pool *Pool) *Reader {
	return &Reader{r: bufio.NewReaderSize(r, readBuffer), pool: pool}
}

// Next reads a whole frame. The caller releases the buffer.
func (r *Reader) Next() (Header, *Buffer, error) {
	h, err := r.Header()
	if err != nil {
		return Header{}, nil, err
	}
	buf := r.pool.Get(int(h.Length))
	if err := r.Payload(buf.Bytes()); err != nil {
		buf.Release()
		return Header{}, nil, err
	}
	return h, buf, nil
}

// Header skips the rest of the current frame and reads the next header. It returns
// io.EOF between frames and io.ErrUnexpectedEOF within one.
func (r *Reader) Header() (Header, error) {
	if r.left > 0 {
		n := r.left
		r.left = 0
		if _, err := r.r.Discard(n); err != nil {
			return Header{}, unexpected(err)
		}
	}
	b, err := r.r.Peek(HeaderSize)
	if err != nil {
		if len(b) > 0 {
			err = unexpected(err)
		}
		return Header{}, err
	}
	h, err := ParseHeader(b)
	if err != nil {
		return Header{}, err
	}
	// This cannot fail after Peek.
	_, _ = r.r.Discard(HeaderSize)
	r.left = int(h.Length)
	return h, nil
}

// Payload reads the next len(p) bytes of the current frame's payload.
func (r *Reader) Payload(p []byte) error {
	if len(p) > r.left {
		return fmt.Errorf("%w: %d bytes wanted, the frame has %d", ErrProtocol, len(p), r.left)
	}
	n, err := io.ReadFull(r.r, p)
	r.left -= n
	return unexpected(err)
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF.
func unexpected(err error) error {
	if err == io.EOF { //nolint:errorlint // io.Reader promises the bare value.
		return io.ErrUnexpectedEOF
	}
	return err
}
