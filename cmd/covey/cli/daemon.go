package cli

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/signal"
	"runtime/pprof"
	"sync"
	"syscall"
	"time"
)

// survive keeps a closed terminal or log pipe from killing the node. SIGQUIT prints the
// goroutines without exiting. The signals are caught rather than ignored, because
// functions would inherit ignored ones. Call stop to restore the defaults.
func survive(log io.Writer) (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGQUIT)
	var handler sync.WaitGroup
	handler.Go(func() {
		for s := range signals {
			if s == syscall.SIGQUIT {
				_ = pprof.Lookup("goroutine").WriteTo(log, 2)
			}
		}
	})
	return func() {
		signal.Stop(signals)
		close(signals)
		handler.Wait()
	}
}

// logTimeout is how long a log line may hold up the node. It is below Raft's leader lease.
const logTimeout = 100 * time.Millisecond

// logBacklog is how many lines are kept for a stalled reader.
const logBacklog = 1024

// lossyLog writes synchronously, so that a crash loses no line, until the reader stalls. It
// then queues lines, and drops them when the queue is full. It reports no errors, because
// there is nowhere to report them. It is safe for concurrent use.
type lossyLog struct {
	w io.Writer

	mu      sync.Mutex
	queue   [][]byte
	flushed context.Context // non-nil during a flush; done when that ends or times out
}

func (l *lossyLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	if len(l.queue) < logBacklog {
		l.queue = append(l.queue, bytes.Clone(p))
	}
	if l.flushed == nil {
		flushed, done := context.WithTimeout(context.Background(), logTimeout)
		l.flushed = flushed
		go l.flush(done) // if the reader never resumes, it ends with the process
	}
	flushed := l.flushed
	l.mu.Unlock()
	<-flushed.Done()
	return len(p), nil
}

func (l *lossyLog) flush(done func()) {
	defer done()
	for lines := l.take(); lines != nil; lines = l.take() {
		for _, line := range lines {
			_, _ = l.w.Write(line)
		}
	}
}

// take empties the queue. If it was empty, the flush is over.
func (l *lossyLog) take() (lines [][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines, l.queue = l.queue, nil
	if lines == nil {
		l.flushed = nil
	}
	return lines
}
