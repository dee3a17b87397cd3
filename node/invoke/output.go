package invoke

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// reportAfterStream reports an event's call once its output has been read. A program that writes
// a large output may fail long after its first byte.
func (r *run) reportAfterStream(ctx context.Context, resp *plugins.Result) {
	began := time.Now()
	output := &watchedStream{ReadCloser: resp.Stream, ended: began}
	resp.Stream = output
	resp.OnRelease(func() {
		r.streamed = output.bytes
		resp.Usage.Billed += output.ended.Sub(began).Truncate(time.Millisecond)
		if failure, ok := errors.AsType[*plugins.FunctionError](output.err); ok {
			resp.FunctionError = failure
			r.report(ctx, resp, nil)
			return
		}
		r.report(ctx, resp, output.err)
	})
}

// watchedStream remembers how much of a stream has been read, and why it failed.
type watchedStream struct {
	io.ReadCloser
	bytes int64
	ended time.Time // of the last Read
	err   error     // never io.EOF
}

func (s *watchedStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	s.bytes += int64(n)
	s.ended = time.Now()
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}
