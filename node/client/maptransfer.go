package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"
)

// stallTimeout is how long a download may stand still. A frozen node neither answers nor closes its connections.
const stallTimeout = time.Minute

var errStalled = errors.New("the transfer has stalled")

// transfer watches one upload or download of a map. It counts the bytes, notices a stall, and
// tells the failures of this computer's files from those of the cluster.
type transfer struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	stalled *time.Timer // may be nil
	count   *atomic.Int64
	bytes   atomic.Int64
	// via is the node that it tries first, or nil if that is the client's choice.
	via    *endpoint
	routed func(bytes int64)
}

// localError is a failure to read an input or to write a response.
type localError struct{ error }

// newTransfer begins a transfer, which must use the transfer's ctx and call end. avoid is as for [bestPath].
func newTransfer(ctx context.Context, over *spread, count *atomic.Int64, avoid []*endpoint) *transfer {
	t := &transfer{count: count}
	t.via, t.routed = over.route(avoid)
	if t.via != nil {
		ctx = context.WithValue(ctx, routeKey{}, t.via)
	}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	return t
}

// watch ends the transfer if it stands still.
func (t *transfer) watch() {
	t.stalled = time.AfterFunc(stallTimeout, func() { t.cancel(errStalled) })
}

// moved notes n bytes, and ends the transfer if err is a local failure.
func (t *transfer) moved(n int, err error) {
	if t.stalled != nil {
		t.stalled.Reset(stallTimeout)
	}
	t.bytes.Add(int64(n))
	t.count.Add(int64(n))
	if err != nil && !errors.Is(err, io.EOF) {
		t.cancel(localError{err})
	}
}

// end takes the request's error. It returns a local failure, or else the error, which is transient if the transfer was cut.
func (t *transfer) end(err error) (local, remote error) {
	if t.stalled != nil {
		t.stalled.Stop()
	}
	t.routed(t.bytes.Load())
	cause := context.Cause(t.ctx)
	t.cancel(nil)
	if failure, ok := errors.AsType[localError](cause); ok && err != nil {
		return failure.error, nil
	}
	if err != nil && errors.Is(cause, errStalled) {
		return nil, &UnknownOutcomeError{Err: cause}
	}
	if _, truncated := errors.AsType[*callerError](err); truncated {
		return nil, &UnknownOutcomeError{Err: err}
	}
	return nil, err
}

// open returns a reader of exactly the bytes that an input has announced.
func (t *transfer) open(in *MapInput) (io.ReadCloser, error) {
	payload := io.NopCloser(bytes.NewReader(in.Body))
	if in.Open != nil {
		var err error
		if payload, err = in.Open(); err != nil {
			t.moved(0, err)
			return nil, err
		}
	}
	return &transferReader{ReadCloser: payload, transfer: t, left: in.bytes()}, nil
}

type transferReader struct {
	io.ReadCloser
	transfer *transfer
	left     int64
}

func (r *transferReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.left -= int64(n)
	if r.left < 0 || r.left > 0 && errors.Is(err, io.EOF) {
		n = 0
		err = errInputChanged
	}
	r.transfer.moved(n, err)
	return n, err
}

type transferWriter struct {
	to       io.Writer
	transfer *transfer
}

func (w transferWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.transfer.moved(n, err)
	return n, err
}
