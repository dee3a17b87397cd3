package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// stream forwards a streamed response and holds the slot until it finishes. It is not
// safe for concurrent use.
type stream struct {
	s     *slot
	inner io.ReadCloser
	ctx   context.Context // the call's context
	began time.Time
	usage plugins.Usage
	err   error // final error; nil while streaming

	upload    *plugins.Upload // may be nil
	longLived bool
	exclusive bool // it ends only once the handler has stopped
}

var _ io.ReadCloser = (*stream)(nil)

// Read reads the function's output. The final error is io.EOF or one of Invoke's
// errors.
func (st *stream) Read(b []byte) (int, error) {
	if st.err != nil {
		return 0, st.err
	}
	n, err := st.inner.Read(b)
	st.usage.BytesOut += int64(n)
	switch {
	case err == nil:
	case st.s.call.RunToEnd && st.ctx.Err() != nil && errors.Is(err, context.Cause(st.ctx)):
		_ = st.Close() // the reader has gone
		st.err = fmt.Errorf("call %s: %w", st.s.in.p.key, st.ctx.Err())
	default:
		st.finish(err)
	}
	return n, st.err
}

// Close cancels the call if the stream has not finished. The call keeps its slot, and is billed,
// until the handler returns.
func (st *stream) Close() error {
	if st.err != nil {
		return nil
	}
	err := st.inner.Close()
	st.err = io.ErrClosedPipe
	if st.exclusive {
		defer st.s.in.awaitStop(st.ctx, abortedStream{error: st.err, inner: st.inner})
	}
	if !st.s.disarm() {
		st.account(st.s.timeOut())
		return err
	}
	st.s.abandon(st.ctx, abortedStream{error: io.ErrClosedPipe, inner: st.inner}, st.account)
	return err
}

// finish releases the slot after the stream returns EOF or an error.
func (st *stream) finish(err error) {
	s := st.s
	took := time.Since(st.began)
	_ = st.inner.Close() // Read already returned the error
	if errors.Is(err, io.EOF) {
		err = cmp.Or(s.lostProcess(), err)
	}
	switch {
	case !errors.Is(err, io.EOF):
		aborted := abortedStream{error: err, inner: st.inner}
		event, id := !s.call.Synchronous(), s.call.RequestID // the next call may have the slot after fail
		if st.err = s.fail(st.ctx, aborted, took); st.exclusive && (st.ctx.Err() != nil || errors.Is(st.err, plugins.ErrTimeout)) {
			s.in.awaitStop(st.ctx, aborted)
		}
		if event {
			st.err = s.in.blameStop(id, st.err)
		}
	case s.disarm():
		s.in.p.release(s, time.Now(), max(took, 1))
		s.in.timeoutsInARow.Store(0)
		st.err = io.EOF
	default:
		st.err = s.timeOut()
	}
	if errors.Is(st.err, io.EOF) {
		st.account(nil)
		return
	}
	st.account(st.err)
}

// account records the usage of the whole call.
func (st *stream) account(err error) {
	took := time.Since(st.began)
	st.usage.Billed = ceilMillisecond(took)
	st.usage.MemoryPeak = st.s.in.peak.Load()
	st.usage.BytesIn = max(st.usage.BytesIn, st.upload.Count())
	if st.longLived && errors.Is(err, context.Canceled) {
		err = nil // this is how such a stream normally ends
	}
	st.usage.Failed = err != nil
	st.s.in.p.e.count(st.s.in.p, &st.usage, took, err)
}

// abortedStream is the error of an unfinished stream. It implements settler.
type abortedStream struct {
	error
	inner io.ReadCloser
}

func (l abortedStream) Unwrap() error { return l.error }

// Settled returns a channel that is closed when the function finishes the call, or nil
// if the data plane cannot tell.
func (l abortedStream) Settled() <-chan struct{} {
	s, ok := l.inner.(interface{ Settled() <-chan struct{} })
	if !ok {
		return nil
	}
	if settled := s.Settled(); settled != nil {
		return settled
	}
	finished := make(chan struct{}) // the whole stream had arrived before it was closed
	close(finished)
	return finished
}

var _ settler = abortedStream{}
