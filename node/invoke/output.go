package invoke

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/covey-dev/covey/plugins"
)

// errAbandoned is recorded for a call whose output was released before its end.
var errAbandoned = errors.New("the output was not read to its end, because it is too large or could not be stored")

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
		if output.err == nil && !output.complete && resp.FunctionError == nil {
			output.err = errAbandoned
		}
		r.report(ctx, resp, output.err)
	})
}

// watchedStream remembers how much of a stream has been read, and why it failed.
type watchedStream struct {
	io.ReadCloser
	bytes    int64
	ended    time.Time // of the last Read
	err      error     // never io.EOF
	complete bool      // a Read has returned io.EOF
}

func (s *watchedStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	s.bytes += int64(n)
	s.ended = time.Now()
	if errors.Is(err, io.EOF) {
		s.complete = true
	} else if err != nil {
		s.err = err
	}
	return n, err
}
