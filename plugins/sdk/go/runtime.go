//go:build !wasip1

package covey

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
)

const (
	cookieKey, cookieValue = "COVEY_PLUGIN", "1"
	// dataPlaneFD is the inherited socket to the node.
	dataPlaneFD = 3
	agent       = "covey-sdk-go/1"
	// maxPayload is a sanity limit. The node enforces a lower one.
	maxPayload = 1 << 30
	// maxBulkConns is a sanity limit. The node opens fewer.
	maxBulkConns = 64
)

// init stops child processes from inheriting the data plane socket. Serve would be too
// late, because the user's package initialisers may start a process before main runs.
func init() {
	if os.Getenv(cookieKey) == cookieValue {
		syscall.CloseOnExec(dataPlaneFD)
	}
}

// runtime holds the state of the instance.
type runtime struct {
	run     func(*call) ([]byte, error)
	started time.Time // when Serve was called

	pool    frame.Pool
	socket  *frame.Socket
	session *frame.Session
	reader  sync.Once
	ended   chan error        // receives the result of session.Run
	setup   chan *frame.Setup // receives SETUP; used by runtimes

	maxOutput atomic.Int64  // the node's limit; 0 until its HELLO
	initTime  atomic.Int64  // reported with the first response
	cpu       atomic.Int64  // CPU time already reported
	sampledAt atomic.Int64  // when it was read, in Unix nanoseconds
	quit      chan struct{} // closed when draining is complete
	quitOnce  sync.Once

	mu        sync.Mutex
	bulkConns []*bulkConn
	ready     bool
	draining  bool
}

// bulkConn is an extra connection for large bodies.
type bulkConn struct {
	session *frame.Session
	drained bool // guarded by runtime.mu
}

// serve runs the function and exits the process.
func serve(run func(*call) ([]byte, error), opts []Option) {
	if os.Getenv(cookieKey) != cookieValue {
		fmt.Fprintln(os.Stderr, "This program is a Covey function; a node starts it.\nDeploy it with: covey deploy NAME "+os.Args[0])
		os.Exit(2)
	}
	var o hosting.Options
	for _, opt := range opts {
		opt(&o)
	}
	r := &runtime{run: run, started: time.Now()}
	if err := r.serve(&o); err != nil {
		if !errors.Is(err, errReported) {
			fmt.Fprintln(os.Stderr, "covey:", err)
		}
		os.Exit(1)
	}
	os.Exit(0)
}

// serve returns when the process should exit.
func (r *runtime) serve(o *hosting.Options) error {
	r.ended = make(chan error, 1)
	r.setup = make(chan *frame.Setup, 1)
	r.quit = make(chan struct{})
	if err := r.open(); err != nil {
		return err
	}
	if err := r.initialise(o); errors.Is(err, errDone) {
		return nil
	} else if err != nil {
		return err
	}
	if len(o.Tasks) > 0 {
		declared, err := json.Marshal(o.Tasks)
		if err != nil {
			return r.initFailed(fmt.Errorf("declare the tasks: %w", err))
		} else if err := r.session.Send(frame.TasksFrame, nil, declared); err != nil {
			return err
		}
	}
	r.initTime.Store(int64(time.Since(r.started)))
	if err := r.session.Send(frame.Ready, nil, nil); err != nil {
		return err
	}
	r.admit()
	select {
	case err := <-r.ended:
		// The connection is closed, so there is no point in waiting for running calls.
		if errors.Is(err, frame.ErrProtocol) {
			return err
		}
		return nil
	case <-r.quit:
		r.flush()
		for _, f := range o.Shutdown {
			f()
		}
		return nil
	}
}

// open prints the go-plugin handshake and sends HELLO.
func (r *runtime) open() error {
	// Bypass os.Stdout, which the function may have replaced.
	if _, err := syscall.Write(syscall.Stdout, []byte(frame.Handshake)); err != nil {
		return fmt.Errorf("print handshake: %w", err)
	}
	conn, err := frame.FileConn(os.NewFile(dataPlaneFD, "data-plane"))
	if err != nil {
		return fmt.Errorf("open data plane: %w", err)
	}
	if r.socket, err = frame.NewSocket(conn, true); err != nil {
		return fmt.Errorf("open data plane: %w", err)
	}
	config := r.config()
	config.Control = r.control
	r.session = frame.NewSession(r.socket, config)
	return r.session.Send(frame.Hello, &frame.Greeting{
		MinVersion: frame.ProtocolVersion, MaxVersion: frame.ProtocolVersion,
		Window: frame.DefaultWindow, MaxBody: maxPayload, Agent: agent,
		Attributes: frame.Attributes{{Name: frame.InputAttribute, Value: "1"}},
	}, nil)
}

// config returns the settings common to all connections. Calls are held until READY is
// written.
func (r *runtime) config() frame.SessionConfig {
	return frame.SessionConfig{Handler: r.handle, Hold: true, Direct: true, MaxBody: maxPayload, Pool: &r.pool}
}

// initialise runs the user's initialisation and reports its failure to the node.
func (r *runtime) initialise(o *hosting.Options) (err error) {
	if o.Load != nil {
		return r.setUp(o.Load)
	}
	for _, f := range o.Init {
		if err := r.initOne(f); err != nil {
			return r.initFailed(err)
		}
	}
	return nil
}

func (r *runtime) initOne(f func(context.Context) error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &panicError{value: v, stack: string(debug.Stack())}
		}
	}()
	return f(&call{Context: context.Background(), runtime: r})
}

// read starts reading the main connection, once. That happens when calls are admitted,
// or earlier if initialisation makes a host call.
func (r *runtime) read() {
	r.reader.Do(func() {
		go func() { r.ended <- r.session.Run() }()
	})
}

// admit lets calls run, once READY is written.
func (r *runtime) admit() {
	r.mu.Lock()
	r.ready = true
	bulkConns := r.bulkConns
	r.mu.Unlock()
	r.session.Admit()
	for _, l := range bulkConns {
		l.session.Admit()
	}
	r.read()
}

// control handles frames that are not part of a call.
func (r *runtime) control(h frame.Header, payload []byte) error {
	switch {
	case h.Type == frame.Hello && h.Flags&frame.FlagBulk != 0:
		return r.openBulkConn()
	case h.Type == frame.Hello:
		var hello frame.Greeting
		if err := hello.Parse(payload[:h.Head]); err != nil {
			return err
		}
		if _, err := hello.Negotiate(); err != nil {
			return err
		}
		r.session.SetPeerWindow(int(hello.Window))
		r.maxOutput.Store(int64(hello.MaxBody))
	case h.Type == frame.Ping:
		return r.session.Send(frame.Pong, nil, nil)
	case h.Type == frame.Drain:
		r.drain()
	case h.Type == frame.SetupFrame:
		setup := new(frame.Setup)
		if err := setup.Parse(payload[h.Head:]); err != nil {
			return err
		}
		select {
		case r.setup <- setup:
		default:
			return fmt.Errorf("%w: SETUP out of order", frame.ErrProtocol)
		}
	}
	return nil
}

// openBulkConn serves the connection whose descriptor arrived with the frame.
func (r *runtime) openBulkConn() error {
	file := r.socket.TakeFile()
	if file == nil {
		return fmt.Errorf("%w: bulk connection without a descriptor", frame.ErrProtocol)
	}
	conn, err := frame.FileConn(file)
	if err != nil {
		return fmt.Errorf("open bulk connection: %w", err)
	}
	socket, err := frame.NewSocket(conn, false)
	if err != nil {
		return fmt.Errorf("open bulk connection: %w", err)
	}
	l := new(bulkConn)
	config := r.config()
	config.Bulk = true
	config.Control = func(h frame.Header, _ []byte) error {
		if h.Type == frame.Drain {
			r.drainBulkConn(l)
		}
		return nil
	}
	l.session = frame.NewSession(socket, config)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.bulkConns) == maxBulkConns {
		_ = l.session.Close()
		return errors.New("too many bulk connections")
	}
	r.bulkConns = append(slices.Clone(r.bulkConns), l)
	if r.ready {
		l.session.Admit()
	}
	// The goroutine runs until the node closes the connection or the process exits.
	go r.runBulkConn(l)
	return nil
}

func (r *runtime) runBulkConn(l *bulkConn) {
	_ = l.session.Run()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bulkConns = slices.DeleteFunc(slices.Clone(r.bulkConns), func(x *bulkConn) bool { return x == l })
	r.quitIfIdleLocked()
}

// drain refuses new calls and exits once the running ones have finished. The node sends
// a separate DRAIN on each bulk connection, after its calls, so that none is lost.
func (r *runtime) drain() {
	r.session.Drain()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = true
	r.quitIfIdleLocked()
}

func (r *runtime) drainBulkConn(l *bulkConn) {
	l.session.Drain()
	r.mu.Lock()
	defer r.mu.Unlock()
	l.drained = true
	r.quitIfIdleLocked()
}

// leave runs after each call. When draining, the last call triggers the exit.
func (r *runtime) leave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.quitIfIdleLocked()
}

func (r *runtime) quitIfIdleLocked() {
	if !r.draining || r.session.Serving() > 0 {
		return
	}
	for _, l := range r.bulkConns {
		if !l.drained || l.session.Serving() > 0 {
			return
		}
	}
	r.quitOnce.Do(func() { close(r.quit) })
}

// flush waits until all responses have been written.
func (r *runtime) flush() {
	r.session.Flush()
	r.mu.Lock()
	bulkConns := r.bulkConns
	r.mu.Unlock()
	for _, l := range bulkConns {
		l.session.Flush()
	}
}

// hostCall sends a request to the node and waits for the reply.
func (r *runtime) hostCall(ctx context.Context, request *frame.HostRequest, payload []byte) (*hostReply, error) {
	r.read()
	ctx, cancel := WithoutDisconnect(ctx)
	defer cancel()
	got, err := r.session.Call(ctx, frame.HostCallRequest, request, payload)
	if err != nil {
		return nil, err
	}
	defer got.Release()
	switch got.Type {
	case frame.HostReply:
		var result frame.HostResult
		if err := result.Parse(got.Head); err != nil {
			return nil, fmt.Errorf("read reply: %w", err)
		}
		return &hostReply{body: bytes.Clone(got.Body), contentType: result.ContentType, attributes: result.Attributes}, nil
	case frame.RefusedReply:
		refusal := new(frame.Refusal)
		if err := refusal.Parse(got.Body); err != nil {
			return nil, fmt.Errorf("%w: read refusal: %w", ErrNotStarted, err)
		}
		return nil, refusal
	case frame.ErrorReply:
		var f frame.Failure
		if err := f.Parse(got.Body); err != nil {
			return nil, fmt.Errorf("read error: %w", err)
		}
		return nil, errorOf(&f)
	}
	return nil, fmt.Errorf("%w: unexpected %s in reply to a host call", frame.ErrProtocol, got.Type)
}
