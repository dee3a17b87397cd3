package plugins

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/plugins/frame"
)

// Hello is the greeting that an instance sends before READY.
type Hello = frame.Greeting

// Setup describes the function that a runtime process should load.
type Setup = frame.Setup

// FD is the descriptor of the data plane socket in an instance.
const FD = 3

const (
	// defaultMaxBody is Lambda's limit for a synchronous call.
	defaultMaxBody = 6 << 20
	// bulkThreshold is the smallest body sent on a bulk connection. Smaller bodies are
	// cheaper to copy.
	bulkThreshold = 32 << 10
	// maxHostCalls limits an instance's concurrent host calls.
	maxHostCalls = 1024
	agent        = "covey-node/1"
)

// ConnConfig configures a Conn. The zero value is valid and refuses host calls.
type ConnConfig struct {
	// Logger receives protocol debug events.
	Logger zerolog.Logger
	// Host serves the function's host calls. Nil refuses them.
	Host HostHandler
	// MaxBody is the largest request or unstreamed reply in bytes. Default 6 MiB.
	MaxBody int
	// MaxHostCalls limits the concurrent host calls. The default is 1024.
	MaxHostCalls int
	// Pool supplies buffers and should be shared by all of a node's Conns. If nil, the
	// Conn creates its own.
	Pool *frame.Pool
	// Reserve accounts for the memory of host calls and large results. It may be nil.
	Reserve frame.ReserveFunc
	// AdmitWorker, if set, can forbid the start of each worker but the first.
	AdmitWorker func() error
}

// Conn is the node's end of the data plane to one instance. It is safe for concurrent
// use.
//
// To determine exactly which calls started, kill the process and wait for Done before
// calling Close.
type Conn struct {
	cfg      ConnConfig
	session  *frame.Session
	bulkPool *frame.BulkPool
	wg       sync.WaitGroup
	ready    chan struct{} // closed by READY
	pong     chan struct{} // signaled by PONG
	closed   atomic.Bool   // Close was called
	serial   atomic.Bool   // set by READY
	retiring atomic.Bool   // set by a worker's DRAIN
	setup    atomic.Pointer[Setup]
	workers  atomic.Pointer[workerPool] // set by READY if calls run in workers

	mu      sync.Mutex
	hello   Hello
	greeted bool
	tasks   []byte // the body of TASKS
	initErr error  // why initialisation failed
}

var _ protocol = (*Conn)(nil)

// Pair creates a data plane: a connection for NewConn, and a file for the process to
// inherit as descriptor 3. The caller closes the file after starting the process.
func Pair() (*net.UnixConn, *os.File, error) { return frame.SocketPair() }

// NewConn takes ownership of c, sends HELLO and starts reading. The caller must call
// Close.
func NewConn(c *net.UnixConn, cfg ConnConfig) *Conn {
	if cfg.MaxBody == 0 {
		cfg.MaxBody = defaultMaxBody
	}
	if cfg.Pool == nil {
		cfg.Pool = new(frame.Pool)
	}
	conn := &Conn{cfg: cfg, ready: make(chan struct{}), pong: make(chan struct{}, 1)}
	conn.bulkPool = frame.NewBulkPool(frame.BulkPoolConfig{Open: conn.openBulkConn})
	config := conn.sessionConfig()
	config.Control = conn.control
	conn.session = newSession(c, config)
	// HELLO must precede all calls. A send error closes the session and is reported
	// there.
	_ = conn.session.Send(frame.Hello, &frame.Greeting{
		MinVersion: frame.ProtocolVersion, MaxVersion: frame.ProtocolVersion,
		Window: frame.DefaultWindow, MaxBody: uint64(cfg.MaxBody), Agent: agent,
	}, nil)
	conn.wg.Go(conn.run)
	return conn
}

func (c *Conn) sessionConfig() frame.SessionConfig {
	config := frame.SessionConfig{MaxBody: c.cfg.MaxBody, MaxIncoming: cmp.Or(c.cfg.MaxHostCalls, maxHostCalls), Pool: c.cfg.Pool, Reserve: c.cfg.Reserve}
	if c.cfg.Host != nil {
		config.Handler = c.serveHostCall
	}
	return config
}

// run reads the main connection until it closes.
func (c *Conn) run() {
	err := c.session.Run()
	c.cfg.Logger.Debug().Err(err).Msg("data plane closed")
}

// control handles frames that are not part of a call.
func (c *Conn) control(h frame.Header, payload []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch h.Type {
	case frame.Hello:
		return c.greetLocked(h, payload)
	case frame.Ready:
		if !c.greeted || isClosed(c.ready) {
			return fmt.Errorf("%w: READY out of order", frame.ErrProtocol)
		}
		if setup := c.setup.Load(); h.Flags&frame.FlagBulk != 0 && setup != nil && setup.Concurrency > 1 {
			body := frame.NewDecoder(payload[h.Head:])
			capacity := min(body.Uint(), uint64(setup.Concurrency))
			if body.Err() != nil || capacity == 0 {
				return fmt.Errorf("%w: READY allows no workers", frame.ErrProtocol)
			}
			c.workers.Store(newWorkerPool(c, setup, int(capacity)))
		}
		c.serial.Store(h.Flags&frame.FlagSerial != 0)
		close(c.ready)
	case frame.TasksFrame:
		if !c.greeted || isClosed(c.ready) {
			return fmt.Errorf("%w: TASKS out of order", frame.ErrProtocol)
		}
		c.tasks = bytes.Clone(payload[h.Head:])
	case frame.Exit:
		var exit frame.WorkerExit
		if err := exit.Parse(payload[h.Head:]); err != nil {
			return err
		}
		if workers := c.workers.Load(); workers != nil {
			workers.exited(exit)
		}
	case frame.Drain:
		c.retiring.Store(true)
	case frame.Pong:
		select {
		case c.pong <- struct{}{}:
		default:
		}
	case frame.ErrorReply:
		var f frame.Failure
		if err := f.Parse(payload[h.Head:]); err != nil {
			return err
		}
		if !isClosed(c.ready) && c.initErr == nil {
			c.initErr = &InitError{Type: f.Type, Message: f.Message, Stack: f.Stack}
		}
		return fmt.Errorf("instance failed: %w", &f)
	}
	return nil
}

func (c *Conn) greetLocked(h frame.Header, payload []byte) error {
	if c.greeted || h.Flags&frame.FlagBulk != 0 {
		return fmt.Errorf("%w: HELLO out of order", frame.ErrProtocol)
	}
	if err := c.hello.Parse(payload[:h.Head]); err != nil {
		return err
	}
	if _, err := c.hello.Negotiate(); err != nil {
		c.initErr = &InitError{Type: "IncompatibleSDK", Message: err.Error()}
		return err
	}
	c.greeted = true
	c.session.SetPeerWindow(int(c.hello.Window))
	return nil
}

// Setup tells a runtime process which function to load, without waiting for it. Send it
// once, before any call. A binary built with an SDK does not need it.
func (c *Conn) Setup(s *Setup) error {
	c.setup.Store(s)
	return c.session.Send(frame.SetupFrame, nil, s.AppendTo(nil))
}

// Ready waits until the instance accepts calls. It returns an *InitError if
// initialisation failed, or an *ExitError if the process exited first. Both wrap
// ErrNotStarted.
func (c *Conn) Ready(ctx context.Context) (Hello, error) {
	select {
	case <-c.ready:
	case <-c.session.Done():
		// If both channels are closed, READY came first.
		if !isClosed(c.ready) {
			return Hello{}, c.beforeReady(c.session.Err())
		}
	case <-ctx.Done():
		return Hello{}, fmt.Errorf("wait for READY: %w", context.Cause(ctx))
	}
	if workers := c.workers.Load(); workers != nil {
		if err := workers.awaitFirst(ctx); err != nil {
			return Hello{}, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hello, nil
}

// Invoke runs one call. call.Remaining defaults to the time until ctx's deadline. If ctx is done or
// call.Deadline passes, Invoke sends CANCEL and returns a *CanceledError, but the
// instance may still be running the call. With call.RunToEnd, only the deadline does that.
//
// Invoke may be called before Ready. The call then waits in the socket, which saves a
// wake-up during a cold start. If the instance dies before it is ready, the error wraps
// ErrNotStarted.
func (c *Conn) Invoke(ctx context.Context, call *Call) (*Result, error) {
	if deadline, ok := ctx.Deadline(); ok && call.Remaining == 0 {
		call.Remaining = time.Until(deadline)
	}
	if setup := c.setup.Load(); setup != nil && setup.Concurrency > 1 && !isClosed(c.ready) {
		if _, err := c.Ready(ctx); err != nil { // only READY says where calls go
			return nil, err
		}
	}
	if workers := c.workers.Load(); workers != nil {
		return workers.invoke(ctx, call)
	}
	session := c.session
	bulkConn := (*frame.Session)(nil)
	if len(call.Body) >= bulkThreshold && c.supportsBulk() {
		var err error
		if bulkConn, err = c.bulkPool.Get(ctx); err != nil {
			return nil, c.callError(ctx, fmt.Errorf("%w: %w", ErrNotStarted, err))
		}
		if bulkConn != nil {
			session = bulkConn
		}
	}
	answer, err := session.CallWith(ctx, frame.CallOptions{Deadline: call.Deadline, ToEnd: call.RunToEnd}, frame.InvokeCall, &call.Invoke, call.Body)
	if err == nil && answer.Stream != nil {
		return c.streamed(answer, bulkConn)
	}
	if bulkConn != nil {
		c.bulkPool.Put(bulkConn)
	}
	if err != nil {
		return nil, c.callError(ctx, err)
	}
	reply := &Result{reply: answer, Body: answer.Body}
	if err := replyError(&answer, &reply.Result); err != nil {
		answer.Release()
		return nil, err
	}
	return reply, nil
}

// supportsBulk reports whether the instance accepts bulk connections. That is unknown
// before its HELLO, but the main connection is idle then anyway.
func (c *Conn) supportsBulk() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.greeted && c.hello.Attributes.Get(frame.BulkAttribute) != frame.NoBulk
}

// TakesInputFiles reports whether the instance understands [frame.Invoke.InputFile]. It is false before its HELLO.
func (c *Conn) TakesInputFiles() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hello.Attributes.Get(frame.InputAttribute) != ""
}

// Tasks returns the JSON in which a ready instance has declared its tasks, or nil.
func (c *Conn) Tasks() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tasks
}

// openBulkConn creates a connection and sends its other end to the instance.
func (c *Conn) openBulkConn(context.Context) (*frame.Session, error) {
	conn, file, err := frame.SocketPair()
	if err != nil {
		return nil, err
	}
	if err := c.session.SendBulkConn(file); err != nil {
		_ = conn.Close()
		return nil, err
	}
	config := c.sessionConfig()
	config.Bulk = true
	// Host calls use only the main connection.
	config.Handler = nil
	return newSession(conn, config), nil
}

// newSession creates a session whose writes never block. It accepts no descriptors from
// the function.
func newSession(c *net.UnixConn, config frame.SessionConfig) *frame.Session {
	socket, err := frame.NewSocket(c, false)
	if err != nil {
		// This fails only if c is closed, which the session will detect.
		return frame.NewSession(c, config)
	}
	return frame.NewSession(socket, config)
}

// SendSocket passes a descriptor to a process that takes no bulk connections, and closes f.
func (c *Conn) SendSocket(f *os.File) error { return c.session.SendBulkConn(f) }

// Ping checks that the instance is responsive. It must not overlap another Ping or
// Close.
func (c *Conn) Ping(ctx context.Context) error {
	select {
	case <-c.pong: // a late reply to an earlier ping
	default:
	}
	// Send may block if the instance has stopped reading. If it fails, the session
	// closes.
	c.wg.Go(func() { _ = c.session.Send(frame.Ping, nil, nil) })
	select {
	case <-c.pong:
		return nil
	case <-c.session.Done():
		return fmt.Errorf("ping: %w", c.session.Err())
	case <-ctx.Done():
		return fmt.Errorf("ping: %w", context.Cause(ctx))
	}
}

// Drain asks the instance to refuse new calls and exit once the running ones finish. It
// does not wait.
func (c *Conn) Drain() error {
	// Each connection gets its own DRAIN after its calls, so that the instance misses
	// none.
	if err := c.bulkPool.Drain(); err != nil {
		return err
	}
	if workers := c.workers.Load(); workers != nil {
		workers.drain()
	}
	return c.session.Send(frame.Drain, nil, nil)
}

// Workers returns the most worker processes that the instance has had at once, or 0 if it runs
// its calls itself. A Conn kills the worker of a call that outlasts its deadline or ignores a
// cancellation, and reports the crash of a worker as a *WorkerExitError.
func (c *Conn) Workers() int {
	if workers := c.workers.Load(); workers != nil {
		return int(workers.most.Load())
	}
	return 0
}

// MaxWorkers returns how many workers the instance has memory for, at most its concurrency, or 0
// if it runs its calls itself. Further calls wait for a worker, so they are better sent elsewhere.
func (c *Conn) MaxWorkers() int {
	if workers := c.workers.Load(); workers != nil {
		return workers.limit
	}
	return 0
}

// Serial reports whether the function was written for one call at a time. It is false until the
// instance is ready.
func (c *Conn) Serial() bool { return c.serial.Load() }

// Done is closed when either side closes the connection.
func (c *Conn) Done() <-chan struct{} { return c.session.Done() }

// Close closes the connection and waits for its goroutines, including host calls. Calls
// in flight fail with ErrClosed. Close is idempotent.
func (c *Conn) Close() error {
	c.closed.Store(true)
	err := c.session.Close()
	c.bulkPool.Close()
	c.wg.Wait()
	if workers := c.workers.Load(); workers != nil {
		workers.close()
	}
	return err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// started reports whether calls may have started, waiting until that is known.
func (c *Conn) started(ctx context.Context) bool {
	select {
	case <-c.ready:
		return true
	case <-c.session.Done():
		// The session has read everything that the instance wrote, unless we closed it.
		return isClosed(c.ready) || c.closed.Load()
	case <-ctx.Done():
		return true
	}
}

// beforeReady returns the error for an instance that disconnected before READY.
func (c *Conn) beforeReady(cause error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.initErr != nil:
		return c.initErr
	case c.closed.Load():
		return fmt.Errorf("wait for READY: %w", cause)
	}
	return &ExitError{Cause: fmt.Errorf("%w: %w", ErrNotStarted, withoutClosed(cause))}
}

// withoutClosed hides ErrClosed, so that an instance's exit is not mistaken for a local
// Close.
func withoutClosed(err error) error {
	if errors.Is(err, frame.ErrClosed) {
		return errors.New(err.Error())
	}
	return err
}

// serveHostCall runs the host handler for one HOSTCALL.
func (c *Conn) serveHostCall(in *frame.Incoming) {
	defer c.session.Throttle()
	var call HostCall
	if err := call.Parse(in.Head()); err != nil || in.Type() != frame.HostCallRequest {
		_ = in.Fail(nil, &frame.Failure{Kind: frame.KindPlatform, Type: "BadHostCall", Message: "malformed host call"})
		return
	}
	call.Body = in.Body()
	if call.Remaining > 0 {
		in.SetTimeout(call.Remaining)
	}
	reply, err := c.cfg.Host(in.Context(), &call)
	// A send error closes the session, which stops the instance.
	switch {
	case errors.Is(err, ErrNotStarted):
		_ = in.Refuse(nil, refusal(err))
	case err != nil:
		_ = in.Fail(nil, failure(err))
	default:
		_ = in.Reply(frame.HostReply, &reply.HostResult, reply.Body)
		if reply.Release != nil {
			c.session.Throttle()
			reply.Release()
		}
	}
}

func refusal(err error) *frame.Refusal {
	var r *frame.Refusal
	if errors.As(err, &r) {
		return r
	}
	return &frame.Refusal{Code: "not_started", Message: err.Error()}
}

// HostHandler serves host calls. Its context is cancelled if the function cancels the
// call or the instance exits. The function receives a *FunctionError as the callee's
// error, an error wrapping ErrNotStarted as a retryable refusal, and anything else as a
// platform error.
type HostHandler func(ctx context.Context, call *HostCall) (*HostReply, error)
