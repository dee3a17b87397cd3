package covey

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"strconv"

	"github.com/covey-dev/covey/plugins/frame"
)

// Reader streams an object. It holds one part in memory and needs no closing.
type Reader struct {
	// Item describes the object. Its Value is nil.
	*Item

	fetch       func() (*Item, error)
	part        []byte // fetched but not yet read
	offset, end int64  // what remains to be fetched
}

// Open returns a reader for an object of any size, or an error that matches [ErrNotFound].
// It accepts [WithRange].
func (s Store) Open(ctx context.Context, key string, options ...ItemOption) (r *Reader, err error) {
	var wanted frame.HostRequest
	for _, option := range options {
		option(&wanted)
	}
	r = &Reader{end: math.MaxInt64}
	if length, err := strconv.ParseInt(wanted.Attributes.Get(frame.OptionLength), 10, 64); err == nil {
		r.offset, _ = strconv.ParseInt(wanted.Attributes.Get(frame.OptionOffset), 10, 64) // WithRange sets both
		r.end = r.offset + min(length, math.MaxInt64-r.offset)
	}
	r.fetch = func() (*Item, error) {
		return s.get(ctx, key, WithRange(r.offset, min(r.end-r.offset, frame.PartSize)))
	}
	if r.Item, err = r.fetch(); err != nil {
		return nil, err
	}
	r.part = r.Value
	r.Value = nil
	r.offset = r.offset + int64(len(r.part))
	r.end = min(r.end, r.Size)
	return r, nil
}

// Read implements [io.Reader]. It fails with [ErrConflict] if the object has been replaced.
func (r *Reader) Read(p []byte) (int, error) {
	if len(r.part) == 0 {
		if r.offset >= r.end {
			return 0, io.EOF
		}
		next, err := r.fetch()
		if err != nil {
			return 0, err
		}
		if next.Revision != r.Revision {
			return 0, ErrConflict
		}
		r.part = next.Value
		r.offset = r.offset + int64(len(next.Value))
	}
	n := copy(p, r.part)
	r.part = r.part[n:]
	return n, nil
}

// upload writes an object in parts. It becomes visible with the last one.
func (s Store) upload(ctx context.Context, key string, r io.Reader, contentType string, options []ItemOption) (revision uint64, err error) {
	id := ""
	part := new(bytes.Buffer)
	send := func(op string, number int, body []byte) (*hostReply, error) {
		return s.callHost(ctx, op, key, frame.HostRequest{ContentType: contentType, Attributes: frame.Attributes{
			{Name: frame.OptionUpload, Value: id}, {Name: frame.OptionPart, Value: strconv.Itoa(number)},
		}}, body, options)
	}
	defer func() {
		if err != nil && id != "" {
			_, _ = send(frame.OpAbort, 0, nil) // otherwise the parts expire
		}
	}()
	for number, op := 1, frame.OpUpload; op == frame.OpUpload; number++ {
		part.Reset()
		if _, err := part.ReadFrom(io.LimitReader(r, frame.PartSize)); err != nil {
			return 0, fmt.Errorf("read the value of %s: %w", key, err)
		}
		if part.Len() < frame.PartSize {
			op = frame.OpPut
		}
		reply, err := send(op, number, part.Bytes())
		if err != nil {
			return 0, err
		}
		id = reply.attributes.Get(frame.OptionUpload)
		revision = reply.number(frame.OptionRevision)
	}
	return revision, nil
}
