package peernet

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// PeerPolicy is a protocol's client authentication policy.
type PeerPolicy uint8

const (
	// MembersOnly requires a client certificate that Identify accepts.
	MembersOnly PeerPolicy = iota
	// AnyPeer requires no client certificate. The protocol must do its own
	// authentication, as joining does. Its connections are limited in number, time and bytes.
	AnyPeer
)

// MuxConfig configures a Mux.
type MuxConfig struct {
	// Listener is the peer port. The Mux closes it.
	Listener net.Listener
	// TLS returns the base configuration: this node's certificate, RootCAs and,
	// optionally, Time. It is called for each handshake, so renewals take effect
	// immediately, and it must not block. The Mux sets versions, protocols and
	// verification.
	TLS func() *tls.Config
	// Identify returns the node ID in a verified certificate. An error rejects the
	// connection, for example from another cluster or a removed node.
	Identify func(*x509.Certificate) (NodeID, error)
	// Recorded, if set, returns a node's address in the replicated state, or "". Dials fall back to
	// it, because they may be given a mere hint. It must not block.
	Recorded func(NodeID) string
	// Dial opens a TCP connection. Nil uses the default dialer. Tests use it to
	// simulate partitions.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// HandshakeTimeout limits the duration of a handshake. The default is 5s.
	HandshakeTimeout time.Duration
	// Handshakes limits the connections in each stage before authentication; see strangers.
	// The default is 256.
	Handshakes int
	// Backlog limits the connections waiting for Accept, per protocol. Further ones are
	// closed. The default is 64.
	Backlog int

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// validate reports every problem and fills in the defaults.
func (c *MuxConfig) validate() error {
	var errs errdefs.Problems
	errs.Check(c.Listener != nil, "field Listener is nil")
	errs.Check(c.TLS != nil, "field TLS is nil")
	errs.Check(c.Identify != nil, "field Identify is nil")
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("mux config: %w", err)
	}
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", addr)
		}
	}
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 5*time.Second)
	c.Handshakes = cmp.Or(c.Handshakes, 256)
	c.Backlog = cmp.Or(c.Backlog, 64)
	return nil
}

// Mux multiplexes protocols on one TCP port using TLS 1.3 ALPN. It both accepts and
// dials. Connections are mutually authenticated unless the protocol's policy is
// AnyPeer. It is safe for concurrent use.
type Mux struct {
	cfg     MuxConfig
	log     zerolog.Logger
	metrics *muxMetrics
	waiting strangers
	cancel  context.CancelFunc
	ctx     context.Context // canceled by Close
	wg      sync.WaitGroup  // the accept loop, its handshakes, and watchLinks
	routes  routes
	open    sync.Map                        // the *peerConn of every member, as keys
	links   atomic.Pointer[map[NodeID]Link] // replaced by watchLinks

	mu        sync.Mutex
	closed    bool
	listeners map[string]*listener
}

// NewMux starts serving the peer port. The caller must call Close.
func NewMux(cfg MuxConfig) (*Mux, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	metrics, err := newMuxMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &Mux{
		cfg:       cfg,
		log:       cfg.Logger.With().Str("component", "peer-port").Logger(),
		metrics:   metrics,
		waiting:   newStrangers(cfg.Handshakes),
		ctx:       ctx,
		cancel:    cancel,
		listeners: make(map[string]*listener),
		routes:    newRoutes(),
	}
	m.listeners[pingProto] = newListener(m, pingProto, MembersOnly)
	m.links.Store(&map[NodeID]Link{})
	m.wg.Go(m.acceptLoop)
	m.wg.Go(m.watchLinks)
	return m, nil
}

// Addr returns the address of the peer port.
func (m *Mux) Addr() net.Addr { return m.cfg.Listener.Addr() }

// Protocols returns the policy of each protocol that has a listener.
func (m *Mux) Protocols() map[string]PeerPolicy {
	m.mu.Lock()
	defer m.mu.Unlock()
	policies := map[string]PeerPolicy{}
	for proto, l := range m.listeners {
		policies[proto] = l.policy
	}
	return policies
}

// Listen returns a listener for a protocol. Its connections implement PeerConn. Closing
// the listener also closes them, because some servers would leak them.
func (m *Mux) Listen(proto string, policy PeerPolicy) (net.Listener, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, fmt.Errorf("listen for %s: %w", proto, net.ErrClosed)
	}
	if _, ok := m.listeners[proto]; ok {
		return nil, fmt.Errorf("listen for %s: protocol already has a listener", proto)
	}
	l := newListener(m, proto, policy)
	m.listeners[proto] = l
	return l, nil
}

// Close stops serving, closes all listeners and their connections, and waits for the
// Mux's goroutines to exit. Dialed connections stay open.
func (m *Mux) Close() error {
	m.mu.Lock()
	open := slices.Collect(maps.Values(m.listeners))
	already := m.closed
	m.closed = true
	m.mu.Unlock()

	m.cancel()
	var err error
	if !already {
		err = m.cfg.Listener.Close()
		m.metrics.set.Unregister()
	}
	for _, l := range open {
		err = errors.Join(err, l.Close())
	}
	m.wg.Wait()
	return err
}

// forget unregisters a closed listener.
func (m *Mux) forget(l *listener) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.listeners[l.proto] == l {
		delete(m.listeners, l.proto)
	}
}

// acceptLoop runs until the port is closed. It never waits for a handshake, because the
// kernel's queue would then fill up with strangers.
func (m *Mux) acceptLoop() {
	for {
		raw, err := m.cfg.Listener.Accept()
		if err != nil {
			if m.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			// Probably out of file descriptors. Back off instead of spinning.
			m.log.Warn().Err(err).Msg("accept failed")
			if !backoff.Sleep(m.ctx, 50*time.Millisecond) {
				return
			}
			continue
		}
		c := m.waiting.enter(raw)
		m.wg.Go(func() { m.serve(c) })
	}
}

// serve does one handshake and hands the connection to its protocol.
func (m *Mux) serve(raw *stranger) {
	defer func() {
		if !raw.leave() {
			m.metrics.handshakes.WithLabelValues("displaced").Inc()
		}
	}()
	tuneConn(raw.Conn)
	var (
		chosen *listener
		peer   NodeID
	)
	server := &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen = m.pick(hello.SupportedProtos)
			if chosen == nil {
				return nil, fmt.Errorf("%w: %q", ErrUnknownProtocol, hello.SupportedProtos)
			}
			raw.moveTo(m.waiting.handshaking)
			return m.serverConfig(chosen, &peer), nil
		},
	}
	conn := tls.Server(raw, server)
	ctx, cancel := context.WithTimeout(m.ctx, m.cfg.HandshakeTimeout)
	defer cancel()
	start := time.Now()
	if err := conn.HandshakeContext(ctx); err != nil {
		m.metrics.handshakes.WithLabelValues("refused").Inc()
		// Log at debug level, because any client can trigger this.
		m.log.Debug().Err(err).Str("peer", raw.RemoteAddr().String()).Msg("handshake refused")
		_ = raw.Close()
		return
	}
	m.metrics.handshakes.WithLabelValues("ok").Inc()
	m.metrics.took.Observe(time.Since(start).Seconds())
	if chosen.proto == pingProto {
		// Confirm that the client's certificate was accepted. In TLS 1.3 the client
		// finishes its handshake before the server verifies it.
		_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
		_, _ = conn.Write([]byte{1})
		_ = conn.Close()
		return
	}
	if chosen.policy == AnyPeer {
		m.serveAnonymous(chosen, m.track(conn, peer), raw)
		return
	}
	raw.trust()
	m.deliver(chosen, m.track(conn, peer))
}

// deliver hands c to its protocol, or closes it.
func (m *Mux) deliver(l *listener, c *peerConn) {
	if !l.deliver(c) {
		m.metrics.handshakes.WithLabelValues("dropped").Inc()
		_ = c.Close()
	}
}

// pick returns the listener of the first offered protocol that has one.
func (m *Mux) pick(offered []string) *listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, proto := range offered {
		if l, ok := m.listeners[proto]; ok {
			return l
		}
	}
	return nil
}

// serverConfig builds the configuration for one handshake. Session tickets are
// disabled: they gain little on long-lived connections, and a removed node must not be
// able to resume.
func (m *Mux) serverConfig(l *listener, peer *NodeID) *tls.Config {
	cfg := m.cfg.TLS().Clone()
	cfg.MinVersion = tls.VersionTLS13
	cfg.NextProtos = []string{l.proto}
	cfg.SessionTicketsDisabled = true
	cfg.GetConfigForClient = nil
	cfg.ClientCAs = cfg.RootCAs
	if l.policy == AnyPeer {
		cfg.ClientAuth = tls.NoClientCert
		return cfg
	}
	cfg.ClientAuth = tls.RequireAndVerifyClientCert
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		id, err := m.cfg.Identify(state.PeerCertificates[0])
		if err != nil {
			return fmt.Errorf("identify client: %w", err)
		}
		*peer = id
		return nil
	}
	return cfg
}

// dialAt connects to one address.
func (m *Mux) dialAt(ctx context.Context, addr, proto string, want NodeID) (*peerConn, error) {
	raw, err := m.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s for %s: %w", addr, proto, err)
	}
	tuneConn(raw)
	conn, err := m.handshake(ctx, raw, proto, want)
	if err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("handshake with %s for %s: %w", addr, proto, err)
	}
	return conn, nil
}

// handshake starts a session with node want on raw.
func (m *Mux) handshake(ctx context.Context, raw net.Conn, proto string, want NodeID) (*peerConn, error) {
	var peer NodeID
	conn := tls.Client(raw, m.clientConfig(proto, want, &peer))
	ctx, cancel := context.WithTimeout(ctx, m.cfg.HandshakeTimeout+m.Slack(want))
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return m.track(conn, peer), nil
}

// pingProto is the protocol of Ping, which every Mux serves.
const pingProto = "covey-ping"

// Ping checks that node want is directly reachable at addr and accepts this node.
func (m *Mux) Ping(ctx context.Context, addr string, want NodeID) error {
	c, err := m.dialDirect(ctx, addr, pingProto, want)
	if err != nil {
		return err
	}
	defer c.Close()
	if deadline, ok := ctx.Deadline(); ok {
		_ = c.SetReadDeadline(deadline)
	}
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		return fmt.Errorf("ping %s at %s: %w", want, addr, err)
	}
	return nil
}

// clientConfig builds the configuration for dialing one specific node.
func (m *Mux) clientConfig(proto string, want NodeID, peer *NodeID) *tls.Config {
	cfg := m.cfg.TLS().Clone()
	cfg.MinVersion = tls.VersionTLS13
	cfg.NextProtos = []string{proto}
	// Addresses change, so certificates hold node IDs rather than host names.
	// VerifyConnection checks the chain and the ID.
	cfg.InsecureSkipVerify = true
	roots := cfg.RootCAs
	now := cfg.Time
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		if err := verifyChain(state.PeerCertificates, roots, now); err != nil {
			return err
		}
		id, err := m.cfg.Identify(state.PeerCertificates[0])
		if err != nil {
			return fmt.Errorf("identify server: %w", err)
		}
		if want != "" && id != want {
			return fmt.Errorf("%w: reached %s, want %s", ErrWrongPeer, id, want)
		}
		*peer = id
		return nil
	}
	return cfg
}

// verifyChain verifies a server's chain like crypto/tls, but without a host name.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, now func() time.Time) error {
	if len(chain) == 0 {
		return errors.New("verify server: no certificate")
	}
	opts := x509.VerifyOptions{
		Roots:         roots,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if roots == nil {
		// A nil pool would mean the system's roots.
		opts.Roots = x509.NewCertPool()
	}
	if now != nil {
		opts.CurrentTime = now()
	}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(opts); err != nil {
		return fmt.Errorf("verify server: %w", err)
	}
	return nil
}
