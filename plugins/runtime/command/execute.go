package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

const (
	// grace is the delay between SIGTERM and SIGKILL.
	grace = time.Second
	// linger is how long to wait for output after the program exits, in case a
	// background process holds the pipe open.
	linger = 50 * time.Millisecond
	// copyBuffer matches the capacity of a pipe.
	copyBuffer = 64 << 10
)

// run holds the environment and I/O of one call's process.
type run struct {
	program *executable
	env     []string
	input   []byte
	// inputPath, if set, names a file that replaces input.
	inputPath string
	stderr    *stdio.Stderr
	output    io.Writer
	job       bool // the node decides how long it may take to stop
	// droppedStatus, if set, returns the status of a failure that the program has ignored, or 0.
	droppedStatus func() int
}

// buffers pools the buffers for copying output.
var buffers = sync.Pool{New: func() any { b := make([]byte, copyBuffer); return &b }}

// execute runs the program to completion. It returns the resource usage, which is nil
// if the process did not start, and the call's error.
func (h *host) execute(ctx context.Context, r *run) (*syscall.Rusage, error) {
	stdin, err := r.stdin()
	if err != nil {
		return nil, fmt.Errorf("create stdin: %w", err)
	}
	defer stdin.Close()
	stdout, outEnd, err := newPipe()
	if err != nil {
		return nil, fmt.Errorf("create stdout pipe: %w", err)
	}
	defer stdout.Close()
	stderr, errEnd, err := newPipe()
	if err != nil {
		_ = syscall.Close(outEnd)
		return nil, fmt.Errorf("create stderr pipe: %w", err)
	}
	defer stderr.Close()
	p, err := h.running.start(r.program, r.env, []uintptr{stdin.Fd(), uintptr(outEnd), uintptr(errEnd)})
	_ = syscall.Close(outEnd)
	_ = syscall.Close(errEnd)
	if err != nil {
		return nil, r.program.startError(err)
	}
	end := p.terminate
	if r.job {
		end = p.askToStop
	}
	stop := context.AfterFunc(ctx, end)
	var readers sync.WaitGroup
	readers.Go(func() { copyAll(r.stderr, stderr) })
	var copyErr error
	readers.Go(func() {
		if copyErr = copyAll(r.output, stdout); copyErr != nil {
			p.kill()
		}
	})
	p.wait()
	stop()
	h.running.killOrphans()
	stdout.markExited()
	stderr.markExited()
	readers.Wait()
	return &p.usage, r.outcome(ctx, p, copyErr)
}

// stdin opens the payload. It is a file at every size, so that the program can seek in it and reopen it as /dev/stdin.
func (r *run) stdin() (*os.File, error) {
	if r.inputPath != "" {
		return os.Open(r.inputPath)
	}
	return inputFile(r.input)
}

// outcome returns the call's error, if any, after its process has exited.
func (r *run) outcome(ctx context.Context, p *process, copyErr error) error {
	var large *tooLargeError
	switch {
	case errors.As(copyErr, &large):
		r.stderr.Flush()
		return covey.Errorf(frame.ErrorResponseTooLarge, "%v", large)
	case ctx.Err() != nil:
		r.stderr.Flush()
		return stdio.Expired(ctx)
	case copyErr != nil:
		r.stderr.Flush()
		return fmt.Errorf("forward output: %w", copyErr)
	case p.status.Signaled():
		e := r.stderr.Failure("Signal", fmt.Sprintf("killed by signal %d (%v)", p.status.Signal(), p.status.Signal()))
		e.ExitCode = 128 + int(p.status.Signal())
		return e
	case p.status.ExitStatus() != 0:
		return r.stderr.Exited(p.status.ExitStatus())
	case r.droppedStatus != nil && r.droppedStatus() != 0:
		return r.stderr.Exited(r.droppedStatus())
	}
	r.stderr.Flush()
	return nil
}

// copyAll copies until EOF or a write error. After a write error the caller must kill
// the process, because the pipe is no longer drained.
func copyAll(to io.Writer, from io.Reader) error {
	b, _ := buffers.Get().(*[]byte)
	defer buffers.Put(b)
	_, err := io.CopyBuffer(to, from, *b) // EOF is the only error that a pipe returns
	return err
}

// collector buffers output up to a limit.
type collector struct {
	limit int64 // zero for no limit
	b     []byte
	// stream, if set, gets all of an output that exceeds the limit.
	stream    io.Writer
	streaming bool
}

// tooLargeError means that the output exceeded the node's limit.
type tooLargeError struct{ limit int64 }

func (e *tooLargeError) Error() string { return frame.ExceedsLimit(e.limit) }

// Write switches to the stream once the output exceeds the limit, and fails if there is none.
func (c *collector) Write(p []byte) (int, error) {
	switch {
	case c.streaming:
		return c.stream.Write(p)
	case c.limit == 0 || int64(len(c.b)+len(p)) <= c.limit:
		c.b = append(c.b, p...)
		return len(p), nil
	case c.stream == nil:
		return 0, &tooLargeError{limit: c.limit}
	}
	buffered := c.b
	c.b = nil
	c.streaming = true
	if _, err := c.stream.Write(buffered); err != nil {
		return 0, err
	}
	return c.stream.Write(p)
}

// pipe is the read end of a program's output. It returns EOF when all writers have
// closed it, or shortly after the program exits.
type pipe struct {
	file   *os.File
	exited atomic.Bool // the program has exited
}

// newPipe returns a non-blocking read end and the descriptor for the program to write
// to.
func newPipe() (*pipe, int, error) {
	var ends [2]int
	if err := pipe2(ends[:]); err != nil {
		return nil, 0, err
	}
	if err := syscall.SetNonblock(ends[0], true); err != nil {
		return nil, 0, errors.Join(err, syscall.Close(ends[0]), syscall.Close(ends[1]))
	}
	_ = syscall.Fchmod(ends[1], 0o666) // lets a program that has switched users open /dev/stdout
	return &pipe{file: os.NewFile(uintptr(ends[0]), "output")}, ends[1], nil
}

// Read implements [io.Reader].
func (p *pipe) Read(b []byte) (int, error) {
	for {
		over := p.exited.Load()
		if over {
			// Everything that the program wrote is already in the pipe.
			if err := p.file.SetReadDeadline(time.Now().Add(linger)); err != nil {
				return 0, io.EOF
			}
		}
		n, err := p.file.Read(b)
		if n > 0 || err == nil {
			return n, nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, io.EOF
		}
		if over {
			return p.readPending(b)
		}
	}
}

// readPending reads without waiting. An expired deadline does not prove that the pipe is empty: on
// a busy machine, or beside markExited, it can expire before the read begins.
func (p *pipe) readPending(b []byte) (n int, err error) {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), b) }) // it fails only if the pipe is empty
	if err == nil && n <= 0 {
		return 0, io.EOF
	}
	return n, err
}

// markExited records that the program has exited. Only its orphans can still write.
func (p *pipe) markExited() {
	p.exited.Store(true)
	// Wake a blocked reader so that it sees the flag.
	_ = p.file.SetReadDeadline(time.Now())
}

// Close closes our end.
func (p *pipe) Close() error { return p.file.Close() }
