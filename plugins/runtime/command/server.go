package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

const (
	// defaultStartTimeout matches the executor's default, after which it kills the
	// process.
	defaultStartTimeout = 10 * time.Second
	// Bounds of the readiness polling interval. It starts short because it adds to cold
	// start latency.
	minPollInterval, maxPollInterval = 200 * time.Microsecond, 5 * time.Millisecond
	// idleConnTimeout is shorter than typical server keep-alive timeouts, so that a
	// request does not race with the server closing the connection.
	idleConnTimeout = time.Second
	// exitWait is how long a failed request waits to see whether the server crashed.
	exitWait = 100 * time.Millisecond
)

// server is a program running in http mode.
type server struct {
	host    *host
	process *process
	output  *serverOutput
	client  *http.Client
	base    string // http://address:port

	dead     chan struct{} // closed when the process has exited
	stopping atomic.Bool   // the exit is expected
	cpu      atomic.Int64  // CPU time already reported
	peak     struct {
		sync.Mutex
		bytes     uint64
		sampledAt time.Time
	}
}

// startServer starts the program and waits until it accepts requests.
func (h *host) startServer(ctx context.Context) (*server, error) {
	limit := defaultStartTimeout
	if v := h.setup.Env.Get(envStart); v != "" {
		ms, err := strconv.ParseUint(v, 10, 31)
		if err != nil || ms == 0 {
			return nil, covey.Errorf("BadSetting", "%s is %q; use a positive number of milliseconds", envStart, v)
		}
		limit = time.Duration(ms) * time.Millisecond
	}
	port, env := h.setup.Env.Get(envPort), h.apiEnv("")
	if port == "" {
		var err error
		if port, err = freePort(); err != nil {
			return nil, fmt.Errorf("choose a port: %w", err)
		}
		env = append(env, envPort+"="+port)
	}
	s := &server{host: h, dead: make(chan struct{}), output: &serverOutput{stderr: h.log.Stderr("")}}
	s.client = &http.Client{
		Transport: &http.Transport{
			DisableCompression: true, MaxIdleConnsPerHost: int(h.setup.Concurrency), IdleConnTimeout: idleConnTimeout,
			WriteBufferSize: 32 << 10, ReadBufferSize: 32 << 10,
		},
		// Return redirects to the caller.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if err := s.start(env); err != nil {
		return nil, covey.Errorf("StartFailed", "start %s: %v", h.program.path, err)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := s.awaitReady(ctx, port, limit); err != nil {
		s.process.kill()
		return nil, err
	}
	s.output.ready.Store(true)
	// From here on, the instance exits if the server does.
	go s.exitWithServer()
	return s, nil
}

// freePort returns an unused port.
func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	return port, err
}

// start starts the process and the goroutines that monitor it.
func (s *server) start(env []string) error {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	output, end, err := newPipe()
	if err != nil {
		return err
	}
	// Merge stdout into stderr. Our own stdout is reserved for the go-plugin handshake.
	s.process, err = s.host.running.start(s.host.program, env, []uintptr{null.Fd(), uintptr(end), uintptr(end)})
	_ = syscall.Close(end)
	if err != nil {
		return errors.Join(err, output.Close())
	}
	if s.output.pipe, err = output.file.SyscallConn(); err != nil {
		return err
	}
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		s.output.follow()
		_ = copyAll(s.output, output) // the last words
	}()
	go s.reapOrphans()
	go func() {
		s.process.wait()
		output.markExited()
		<-copied
		close(s.dead)
	}()
	return nil
}

// reapOrphans reaps orphaned descendants until the server exits.
func (s *server) reapOrphans() {
	died := make(chan os.Signal, 1)
	signal.Notify(died, syscall.SIGCHLD)
	defer signal.Stop(died)
	for {
		select {
		case <-died:
			reapOrphans(s.process.pid)
		case <-s.dead:
			return
		}
	}
}

// awaitReady waits until the server listens on port and passes its health check.
func (s *server) awaitReady(ctx context.Context, port string, limit time.Duration) error {
	health := s.host.setup.Env.Get(envHealth)
	last := error(errors.New("nothing is listening"))
	for backoff := minPollInterval; ; backoff = min(2*backoff, maxPollInterval) {
		address, err := dial(ctx, port)
		if err == nil {
			s.base = "http://" + address
			if err = s.healthy(ctx, health); err == nil {
				return nil
			}
		}
		if ctx.Err() == nil {
			last = err
		}
		select {
		case <-s.dead:
			return s.output.failure("StartFailed", "the server exited before listening on port "+port+": "+s.process.exitDescription())
		case <-ctx.Done():
			return s.output.failure("StartTimeout", fmt.Sprintf("the server is not ready on port %s after %v: %v", port, limit, last))
		case <-time.After(backoff):
		}
	}
}

// dial returns the loopback address, IPv4 or IPv6, that accepts connections on port.
func dial(ctx context.Context, port string) (string, error) {
	var first error
	for _, host := range []string{"127.0.0.1", "::1"} {
		address := net.JoinHostPort(host, port)
		conn, err := (&net.Dialer{Control: stayInside}).DialContext(ctx, "tcp", address)
		if err == nil {
			return address, conn.Close()
		}
		if first == nil {
			first = err
		}
	}
	return "", first
}

// healthy requests the health check path, if one is set.
func (s *server) healthy(ctx context.Context, path string) error {
	if path == "" {
		return nil
	}
	if path[0] != '/' {
		path = "/" + path
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+path, nil)
	if err != nil {
		return err
	}
	response, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("GET %s returned status %d", path, response.StatusCode)
	}
	return nil
}

// exitWithServer exits this process if the server exits unexpectedly. The node then
// fails the calls in flight.
func (s *server) exitWithServer() {
	<-s.dead
	s.output.flush()
	if s.stopping.Load() {
		return
	}
	status := s.process.status
	if status.Signaled() {
		os.Exit(128 + int(status.Signal()))
	}
	os.Exit(status.ExitStatus())
}

// shutDown terminates the server and waits for it to exit.
func (s *server) shutDown() {
	s.stopping.Store(true)
	s.process.terminate()
	<-s.dead
	s.output.flush()
}

// exitDescription describes how the process exited.
func (p *process) exitDescription() string {
	if p.status.Signaled() {
		return fmt.Sprintf("killed by signal %d (%v)", p.status.Signal(), p.status.Signal())
	}
	return fmt.Sprintf("exit status %d", p.status.ExitStatus())
}

// usage returns the server's CPU time since the previous sample, and its peak memory.
// As in the SDK, time used by concurrent calls is charged to whichever finishes next.
func (s *server) usage() (time.Duration, uint64) {
	now := int64(cpuTime(s.process.pid))
	used := time.Duration(max(now-s.cpu.Swap(now), 0))
	s.peak.Lock()
	defer s.peak.Unlock()
	// Reading /proc/PID/status is too expensive to do on every call.
	if t := time.Now(); t.Sub(s.peak.sampledAt) > 250*time.Millisecond {
		s.peak.sampledAt, s.peak.bytes = t, peakOf(s.process.pid)
	}
	return used, s.peak.bytes
}

// serverOutput logs a server's stdout and stderr. A line is attributed to a call only
// if it carries the request id.
type serverOutput struct {
	ready   atomic.Bool // the server has started
	pipe    syscall.RawConn
	reading sync.Mutex // held from reading the pipe until that output is logged

	mu     sync.Mutex
	stderr *stdio.Stderr
	timer  *time.Timer // logs the last line if no other follows
}

// flushAfter is how long the last line is held back in case it turns out to be the
// structured error of a failed start.
const flushAfter = 100 * time.Millisecond

// Write logs whole lines. During startup, the last one is logged a little later.
func (o *serverOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ready.Load() && bytes.HasSuffix(p, []byte("\n")) {
		defer o.stderr.Flush() // later, the node would file the line under the next call
	} else if o.timer == nil {
		o.timer = time.AfterFunc(flushAfter, o.flush)
	} else {
		o.timer.Reset(flushAfter)
	}
	return o.stderr.Write(p)
}

// follow logs output until the server exits or closes the pipe.
func (o *serverOutput) follow() {
	var err error
	read := func(fd uintptr) bool {
		err = o.drain(fd)
		return !errors.Is(err, syscall.EAGAIN)
	}
	for err == nil {
		if o.pipe.Read(read) != nil {
			return
		}
	}
}

// catchUp logs everything that the server has printed. It must precede a call's
// response, because the node accepts only the request ids of running calls.
func (o *serverOutput) catchUp() {
	_ = o.pipe.Control(func(fd uintptr) { _ = o.drain(fd) })
}

// drain logs up to one pipe's capacity of output. It returns EAGAIN once the pipe is empty.
func (o *serverOutput) drain(fd uintptr) error {
	const capacity = 64 << 10
	o.reading.Lock()
	defer o.reading.Unlock()
	b, _ := buffers.Get().(*[]byte)
	defer buffers.Put(b)
	for total := 0; total < capacity; {
		n, err := syscall.Read(int(fd), *b)
		if n <= 0 {
			return cmp.Or(err, io.EOF)
		}
		_, _ = o.Write((*b)[:n])
		total += n
	}
	return nil
}

func (o *serverOutput) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stderr.Flush()
}

// failure builds an error from the most recent output.
func (o *serverOutput) failure(typ, what string) *covey.Error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.stderr.Failure(typ, what)
}
