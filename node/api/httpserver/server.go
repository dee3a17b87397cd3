// Package httpserver serves HTTP with limits on connections and slow clients, and drains
// gracefully. Small HTTP/1.1 requests take a fast path that bypasses net/http's
// server (node/api/DESIGN.md).
package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	stdlog "log"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/sender"
)

// Config holds a server's listener and limits. Start from [DefaultConfig].
type Config struct {
	// Listener accepts the connections; required for Run, which closes it.
	Listener net.Listener
	// TLS enables HTTPS. With AlsoPlain, the port serves plain HTTP too. Handlers can
	// check for that with [Exposed].
	TLS       *tls.Config
	AlsoPlain bool
	// Proxies are the trusted proxies. Handlers find a request's client with [sender.Of].
	Proxies sender.Proxies
	// MaxHeader is the largest request header in bytes. Default 64 KiB.
	MaxHeader int

	// HeaderTimeout is how long a request's header may take to arrive. Default 5 s. A
	// high value lets slow clients hold connections, and a low one cuts off bad
	// networks.
	HeaderTimeout time.Duration
	// BodyTimeout is how long a body may take to arrive, plus one second per 64 KiB.
	// Default 30 s.
	BodyTimeout time.Duration
	// WriteTimeout is how long one write may block, plus one second per 64 KiB. Default
	// 30 s.
	WriteTimeout time.Duration
	// IdleTimeout closes idle connections. The default of 75 s exceeds that of most
	// clients and load balancers, so they close first.
	IdleTimeout time.Duration
	// DrainTimeout is how long Run waits for requests in flight at shutdown. Default 30
	// s.
	DrainTimeout time.Duration

	// MaxConns limits open connections. At the limit, a new one replaces an idle one or
	// gets a 503. The default is 16,384, and 0 means unlimited.
	MaxConns int
	// Budget bounds the memory of requests. Handlers find their part with [budget.From].
	// Nil means unlimited.
	Budget *budget.Budget
	// Valid reports whether a token or access key still works. Without it, requests outlast
	// their credentials; see [auth.Watch].
	Valid func(state.TokenID) bool
	// Linger is how long idle connections stay open once draining has begun, and after the last one
	// was accepted. A request may already be on its way, and closing would leave the client unsure whether
	// the call ran. Default 500 ms, enough for clients and load balancers to notice the drain.
	Linger time.Duration
}

// DefaultConfig returns the default limits, without a listener.
func DefaultConfig() Config {
	return Config{
		MaxHeader:     64 << 10,
		HeaderTimeout: 5 * time.Second,
		BodyTimeout:   30 * time.Second,
		WriteTimeout:  30 * time.Second,
		IdleTimeout:   75 * time.Second,
		DrainTimeout:  30 * time.Second,
		MaxConns:      16384,
		Linger:        500 * time.Millisecond,
	}
}

// Handler serves a server's requests.
type Handler interface {
	http.Handler
	// Fast reports whether r may take the fast path. It runs for every such request. There,
	// ServeHTTP gets the same r again if the client repeats its header, so it must not modify
	// r. It cannot hijack the connection or send a 1xx response.
	Fast(r *http.Request) bool
	// Share returns who pays for r until it is routed, or the zero Share for a stranger.
	// It must not block.
	Share(r *http.Request) budget.Share
}

// Server accepts connections and passes their requests to a [Handler].
type Server struct {
	cfg     Config
	handler Handler
	drain   *Drain
	log     zerolog.Logger
	metrics *metrics
	conns   *connTable
	served  atomic.Bool
	readers sync.Pool // of *bufio.Reader, for parsing on the fast path
}

// New returns a server that serves nothing until [Server.Run].
func New(cfg Config, handler Handler, drain *Drain, log zerolog.Logger) *Server {
	return &Server{cfg: cfg, handler: handler, drain: drain, log: log, metrics: newMetrics(), conns: newConnTable(cfg.Budget)}
}

// NewInternal is New for ports that only nodes or functions can reach; add them with [Server.OnPort].
// Their connections do not compete with those of strangers.
func NewInternal(cfg Config, drain *Drain, log zerolog.Logger) *Server {
	cfg.Proxies = sender.Proxies{} // a function's made-up address may lie in their networks
	return &Server{cfg: cfg, drain: drain, log: log, metrics: newMetrics(), conns: newConnTable(nil)}
}

// OnPort returns a server for another listener. It shares the limits and metrics of s.
func (s *Server) OnPort(l net.Listener, secure *tls.Config, handler Handler) *Server {
	cfg := s.cfg
	cfg.Listener = l
	cfg.TLS = secure
	cfg.AlsoPlain = false
	return &Server{cfg: cfg, handler: handler, drain: s.drain, log: s.log, metrics: s.metrics, conns: s.conns}
}

// OnSidePort is OnPort with the TLS settings of s, including whether it accepts plain HTTP too. It is
// for a port with few users, and has its own small limit on connections.
func (s *Server) OnSidePort(l net.Listener, handler Handler) *Server {
	other := s.OnPort(l, s.cfg.TLS, handler)
	other.cfg.AlsoPlain = s.cfg.AlsoPlain
	other.cfg.MaxConns = min(max(s.cfg.MaxConns/8, minSideConns), maxSideConns)
	other.conns = newConnTable(nil)
	other.conns.side = true
	return other
}

// Register registers the server's metrics.
func (s *Server) Register(reg prometheus.Registerer) error {
	return errors.Join(reg.Register(s.metrics.connections), reg.Register(s.metrics.refused))
}

// lastResponses is the time for answering the calls that the node ended at its drain timeout.
const lastResponses = 5 * time.Second

// Run serves until ctx is done. It then waits until draining has lasted DrainTimeout at most, closes the
// remaining connections and returns nil. It may be called only once.
func (s *Server) Run(ctx context.Context) error {
	if s.cfg.Listener == nil {
		return errors.New("run api: Config.Listener is missing")
	}
	if s.served.Swap(true) {
		return errors.New("run api: the server has already run")
	}
	defer s.drain.Start()
	s.cfg.TLS = withHTTP(s.cfg.TLS)
	listener := &listener{Listener: s.cfg.Listener, connTable: s.conns, metrics: s.metrics, limits: limits{
		total: s.cfg.MaxConns, budget: s.cfg.Budget, header: s.cfg.HeaderTimeout, write: s.cfg.WriteTimeout,
		tls: s.cfg.TLS != nil && !s.cfg.AlsoPlain,
	}}
	srv := s.httpServer()
	fast := newFastListener(s, listener, srv)
	stopped := make(chan error, 1)             // the one result of the goroutine below
	go func() { stopped <- srv.Serve(fast) }() // ends when srv is closed, which every path below does
	select {
	case err := <-stopped:
		_ = srv.Close()
		fast.abort()
		return fmt.Errorf("serve api: %w", err)
	case <-ctx.Done():
	}
	s.drain.Start()
	left := s.cfg.DrainTimeout - time.Since(*s.drain.since.Load())
	shutdown, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(left, min(s.cfg.DrainTimeout, lastResponses)))
	defer cancel()
	s.linger(shutdown, listener, *s.drain.since.Load())
	newest := fast.stopAccepting()
	s.linger(shutdown, listener, newest)
	var ending sync.WaitGroup
	ending.Go(func() { fast.shutdown(shutdown) }) // returns by the drain deadline
	if err := srv.Shutdown(shutdown); err != nil {
		s.log.Warn().Err(err).Msg("closing requests that outlasted the drain")
		_ = srv.Close()
	}
	ending.Wait()
	if err := <-stopped; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve api: %w", err)
	}
	return nil
}

// linger waits until Config.Linger has passed since start, or until all connections have closed.
func (s *Server) linger(ctx context.Context, l *listener, start time.Time) {
	ctx, cancel := context.WithDeadline(ctx, start.Add(s.cfg.Linger))
	defer cancel()
	for l.connections() > 0 && ctx.Err() == nil {
		backoff.Sleep(ctx, 10*time.Millisecond)
	}
}

// httpServer sets every limit that net/http has; by default it has none.
func (s *Server) httpServer() *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true) // AWS's Kinesis clients assume it
	return &http.Server{
		Protocols:   protocols,
		Handler:     http.HandlerFunc(s.serveWatched),
		ConnContext: withConn,
		ConnState:   forgetDrainedBody,
		HTTP2: &http.HTTP2Config{
			MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerStream: streamWindow,
		},
		TLSConfig:         s.cfg.TLS.Clone(),
		ReadHeaderTimeout: s.cfg.HeaderTimeout,
		// This covers the body too. Handlers clear the deadline after reading it, or it
		// would cancel long calls.
		ReadTimeout:    s.cfg.BodyTimeout,
		IdleTimeout:    s.cfg.IdleTimeout,
		MaxHeaderBytes: s.cfg.MaxHeader,
		ErrorLog:       quietLog(s.log),
	}
}

// quietLog logs net/http's messages at debug level, because a client can cause any
// number of them. Handler panics are still errors.
func quietLog(log zerolog.Logger) *stdlog.Logger {
	return stdlog.New(logWriter{log}, "", 0)
}

type logWriter struct{ log zerolog.Logger }

func (w logWriter) Write(p []byte) (int, error) {
	text := strings.TrimSpace(string(p))
	if strings.HasPrefix(text, "http: panic serving") {
		w.log.Error().Str("err", text).Msg("a request handler panicked")
	} else {
		w.log.Debug().Str("err", text).Msg("http connection")
	}
	return len(p), nil
}

// Drain signals to a server and its handlers that the node is stopping. It is safe for
// concurrent use.
type Drain struct {
	announced atomic.Bool
	since     atomic.Pointer[time.Time]
	ctx       context.Context
	cancel    context.CancelFunc
}

// NewDrain returns a Drain that has not started.
func NewDrain() *Drain {
	ctx, cancel := context.WithCancel(context.Background())
	return &Drain{ctx: ctx, cancel: cancel}
}

// Announce signals that draining will begin soon. Requests are still served.
func (d *Drain) Announce() { d.announced.Store(true) }

// Announced reports whether clients should move to another node.
func (d *Drain) Announced() bool { return d.announced.Load() || d.Started() }

// Start begins draining, for good. It reports whether this was the first call.
func (d *Drain) Start() bool {
	defer d.cancel()
	return d.since.CompareAndSwap(nil, new(time.Now()))
}

// Started reports whether draining has begun.
func (d *Drain) Started() bool { return d.since.Load() != nil }

// Notify runs f when draining begins, as [context.AfterFunc] does.
func (d *Drain) Notify(f func()) (stop func() bool) { return context.AfterFunc(d.ctx, f) }
