package plugins

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"

	"github.com/covey-dev/covey/plugins/grpcplugin"
)

// Process is a function's process and its descendants, as the sandbox presents them.
type Process interface {
	// Dir is the instance's private directory. Its path is the same for node and process.
	Dir() string
	// Done is closed when the process has exited.
	Done() <-chan struct{}
	// Kill kills the process and its descendants, and waits until they are gone.
	Kill()
	// Unread returns how many bytes from client its TCP server has yet to read, or 0 if that is unknown.
	Unread(server, client netip.AddrPort) int
}

// Spawned is a process that is about to become an instance.
type Spawned struct {
	Process Process
	// Conn is the node's end of the process's descriptor 3. The Client closes it.
	Conn *net.UnixConn
	// Setup tells a runtime's process which function to load. It is nil for other processes.
	Setup *Setup
}

// ClientConfig configures a [Client]. All fields outside ConnConfig are required.
type ClientConfig struct {
	ConnConfig
	// Spawn starts the process with [Environment], or takes a prewarmed one. The caller
	// reads its output, and passes stdout through filter until that finds the handshake.
	Spawn func(ctx context.Context, filter HandshakeFilter) (Spawned, error)
	// FlushOutput returns once the caller has read what the process has printed so far.
	FlushOutput func()
	// Stdout and Stderr receive the output that plugin.Serve redirects over gRPC.
	Stdout, Stderr io.Writer
	// TempDir is where go-plugin creates a directory for each client. It must be on the
	// same mount as Process.Dir and inaccessible to the process.
	TempDir string
	// Web sends calls to the instance's web server, for a web app.
	Web bool
	// HostsEvents and ClientHeader are the traits of its runtime that have these names.
	HostsEvents  bool
	ClientHeader string
}

// protocol carries calls to an instance. [Conn] documents the methods.
type protocol interface {
	Invoke(ctx context.Context, call *Call) (*Result, error)
	Ping(ctx context.Context) error
	Done() <-chan struct{}
	Close() error
}

// Client is go-plugin's client for one instance, with the protocol that it negotiated.
// Invoke is safe for concurrent use once Ready has succeeded. The other methods belong
// to the instance's owner, which must end with Kill, Close and Wait, in that order.
type Client struct {
	protocol
	plugin   *plugin.Client
	runner   *sandboxRunner
	grpc     *grpcConn // unused unless the process negotiates gRPC
	startErr error     // why the handshake failed
	wg       sync.WaitGroup
}

// Start has go-plugin start a process and read its handshake. It fails only if no process
// started. Ready reports any later failure, because the owner then has to clean up.
func Start(ctx context.Context, cfg ClientConfig) (*Client, error) {
	r := &sandboxRunner{ctx: ctx, cfg: cfg, lines: make(chan string, 1), killed: make(chan struct{})}
	c := &Client{runner: r, grpc: newGRPCConn(cfg.ConnConfig)}
	c.plugin = plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig: grpcplugin.Handshake(),
		VersionedPlugins: map[int]plugin.PluginSet{
			grpcplugin.Version: {grpcplugin.Name: &grpcplugin.Plugin{}},
			framesVersion:      {},
		},
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC, framesProtocol},
		RunnerFunc: func(_ hclog.Logger, _ *exec.Cmd, tempDir string) (runner.Runner, error) {
			r.tempDir = tempDir
			return r, nil
		},
		SkipHostEnv:         true,
		StartTimeout:        math.MaxInt64, // ctx bounds the start
		UnixSocketConfig:    &plugin.UnixSocketConfig{TempDir: cfg.TempDir},
		GRPCDialOptions:     c.grpc.dialOptions(),
		SyncStdout:          cfg.Stdout,
		SyncStderr:          cfg.Stderr,
		Logger:              hclog.NewNullLogger(),
		PluginLogBufferSize: 1, // saves 64 KiB; see sandboxRunner.Stderr
	})
	_, err := c.plugin.Start()
	if r.process == nil {
		c.plugin.Kill() // removes the temporary directory
		return nil, err
	}
	c.protocol = r.frames
	if err = r.handshake.check(err); err == nil && c.plugin.NegotiatedVersion() == grpcplugin.Version {
		_ = r.frames.Close()
		c.protocol = c.grpc
		err = c.grpc.open(ctx, c.plugin, r)
	}
	if c.startErr = err; err != nil {
		r.kill()
	}
	return c, nil
}

// Ready waits until the instance accepts calls. It fails with an *InitError if the
// handshake or the function's initialization failed, and with an *ExitError if the
// process exited first.
func (c *Client) Ready(ctx context.Context) error {
	if c.startErr != nil || c.protocol == c.grpc {
		return c.startErr
	}
	if _, err := c.runner.frames.Ready(ctx); err != nil || !c.runner.cfg.Web {
		return err
	}
	web, err := newWebConn(ctx, c.runner.frames, c.runner.process)
	if err == nil {
		web.hostsEvents = c.runner.cfg.HostsEvents
		web.clientHeader = c.runner.cfg.ClientHeader
		c.protocol = web
	}
	return err
}

// Progress returns how many of its open requests a web server has read, and how long the oldest of the
// others has waited. For other runtimes a ping must tell, and read is only a bound: 0 while calls wait
// for workers, and otherwise math.MaxInt. Progress does not block, and is safe for concurrent use.
func (c *Client) Progress() (read int, lag time.Duration) {
	if web, ok := c.protocol.(*webConn); ok {
		return web.sent.progress(c.runner.process)
	}
	if workers := c.runner.frames.workers.Load(); workers != nil && workers.behind() {
		return 0, 0
	}
	return math.MaxInt, 0
}

// ReportsUsage reports whether results carry their call's CPU time and peak memory. Those of web
// servers and gRPC plugins do not.
func (c *Client) ReportsUsage() bool { return c.protocol == c.runner.frames }

// Serial is [Conn.Serial].
func (c *Client) Serial() bool { return c.runner.frames.Serial() }

// Tasks is [Conn.Tasks].
func (c *Client) Tasks() []byte { return c.runner.frames.Tasks() }

// TakesInputFiles is [Conn.TakesInputFiles].
func (c *Client) TakesInputFiles() bool { return c.runner.frames.TakesInputFiles() }

// MaxWorkers is [Conn.MaxWorkers].
func (c *Client) MaxWorkers() int { return c.runner.frames.MaxWorkers() }

// Workers is [Conn.Workers].
func (c *Client) Workers() int { return c.runner.frames.Workers() }

// Claim is [Conn.Claim].
func (c *Client) Claim(ctx context.Context, deadline time.Time) (*Worker, error) {
	return c.runner.frames.Claim(ctx, deadline)
}

// SendSocket is [Conn.SendSocket].
func (c *Client) SendSocket(f *os.File) error { return c.runner.frames.SendSocket(f) }

// Drain asks an idle instance to exit. It does not wait, so an instance that ignores
// the request cannot delay Kill.
func (c *Client) Drain() {
	if c.protocol == c.grpc {
		c.wg.Go(c.plugin.Kill) // starts with go-plugin's Shutdown call
		return
	}
	c.wg.Go(func() { _ = c.runner.frames.Drain() })
}

// Kill kills the process through go-plugin and waits until it is gone.
func (c *Client) Kill() {
	// With a working connection, go-plugin would wait forever for a response to
	// Shutdown.
	c.grpc.disconnect()
	c.wg.Go(func() {
		c.plugin.Kill()
		c.runner.kill() // go-plugin skips this after a graceful exit
	})
	<-c.runner.killed
}

// Wait returns when go-plugin has finished cleaning up. That includes an fsync of the
// daemon's stderr, so keep it off the path of calls.
func (c *Client) Wait() { c.wg.Wait() }

// sandboxRunner is go-plugin's handle on a sandboxed process.
type sandboxRunner struct {
	ctx     context.Context // bounds the start, since plugin.Client.Start takes none
	cfg     ClientConfig
	tempDir string

	process   Process
	frames    *Conn
	lines     chan string // carries the handshake line from the reader of stdout
	handshake handshake

	killOnce sync.Once
	killed   chan struct{}
}

var _ runner.Runner = (*sandboxRunner)(nil)

// Start spawns the process.
func (r *sandboxRunner) Start(context.Context) error {
	spawned, err := r.cfg.Spawn(r.ctx, handshakeFilter(r.lines))
	if err != nil {
		return err
	}
	// SETUP goes out before the handshake is read, so that a runtime loads the function meanwhile.
	r.process = spawned.Process
	r.frames = NewConn(spawned.Conn, r.cfg.ConnConfig)
	if spawned.Setup != nil {
		_ = r.frames.Setup(spawned.Setup) // Ready reports a broken connection
	}
	return nil
}

// Stdout waits for the handshake and yields nothing else. go-plugin calls it on a
// goroutine of its own, whose result plugin.Client.Start waits for.
func (r *sandboxRunner) Stdout() io.ReadCloser {
	select {
	case line := <-r.lines:
		r.handshake = parseHandshake(line)
	case <-r.process.Done():
		// A function that fails to initialize may exit before its handshake has been read.
		r.cfg.FlushOutput()
		if len(r.lines) > 0 {
			r.handshake = parseHandshake(<-r.lines)
		}
	case <-r.ctx.Done():
	}
	return io.NopCloser(strings.NewReader(r.handshake.line))
}

// Stderr is empty. The executor parses the log itself, because go-plugin's parser panics
// on a line such as {"@message":1}.
func (*sandboxRunner) Stderr() io.ReadCloser { return io.NopCloser(strings.NewReader("")) }

func (*sandboxRunner) Name() string                    { return grpcplugin.Name }
func (*sandboxRunner) ID() string                      { return grpcplugin.Name }
func (*sandboxRunner) Diagnose(context.Context) string { return "" }

// Wait returns when the process has exited.
func (r *sandboxRunner) Wait(context.Context) error {
	<-r.process.Done()
	return nil
}

// Kill kills the whole sandbox.
func (r *sandboxRunner) Kill(context.Context) error {
	r.kill()
	return nil
}

func (r *sandboxRunner) kill() {
	r.killOnce.Do(func() {
		if r.process != nil {
			r.process.Kill()
		}
		close(r.killed)
	})
}

// PluginToHost maps every address to one that cannot be dialed, so go-plugin never resolves
// or dials an address that a plugin chose. grpcConn checks and dials the socket for it.
func (*sandboxRunner) PluginToHost(_, _ string) (network, address string, err error) {
	return "unix", "/dev/null/none", nil
}

// HostToPlugin fails, because only go-plugin's broker needs it.
func (*sandboxRunner) HostToPlugin(_, _ string) (network, address string, err error) {
	return "", "", fmt.Errorf("go-plugin's broker: %w", errors.ErrUnsupported)
}
