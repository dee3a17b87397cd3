//go:build linux

package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/netpolicy"
)

// maxNodeFlows bounds the daemon's memory where descriptors are plentiful.
const maxNodeFlows = 65536

// Gateway holds what the links of one node share. It is safe for concurrent use.
type Gateway struct {
	cfg     Config
	ipv6    bool // the kernel has it
	setup   setup
	buffers sync.Pool     // of *buffer, so that idle sockets hold none
	splices chan struct{} // semaphore of maxSplices

	results        *prometheus.CounterVec
	sent, received prometheus.Counter
	open           prometheus.Gauge

	mu      sync.Mutex
	free    int                    // flows that the node can still open
	apps    map[string]int         // open flows
	servers map[functionServer]int // open TCP connections
}

// functionServer is a function and an address that it connects to.
type functionServer struct {
	app, function string
	address       netip.AddrPort
}

// buffer holds the largest packet with its netlink headers.
type buffer [68 << 10]byte

// New returns a Gateway. It needs no cleanup beyond closing its links.
func New(cfg Config) (*Gateway, error) {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return nil, fmt.Errorf("read the descriptor limit: %w", err)
	}
	bytes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "covey_network_bytes_total", Help: "Payload bytes that functions sent and received over the network.",
	}, []string{"direction"})
	g := &Gateway{
		cfg: cfg, apps: map[string]int{}, buffers: sync.Pool{New: func() any { return new(buffer) }},
		servers: map[functionServer]int{},
		splices: make(chan struct{}, maxSplices),
		free:    int(min(files.Cur/4, maxNodeFlows)), // half of the descriptors, at two each
		sent:    bytes.WithLabelValues("sent"), received: bytes.WithLabelValues("received"),
		results: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_network_connections_total", Help: "Outbound connections of functions, by result: ok, refused, limited or failed.",
		}, []string{"result"}),
		open: prometheus.NewGauge(prometheus.GaugeOpts{Name: "covey_network_connections", Help: "Open outbound connections of functions."}),
	}
	if probe, err := net.ListenUDP("udp6", nil); err == nil {
		g.ipv6 = true
		_ = probe.Close()
	}
	var err error
	if g.setup, err = encodeSetup(); err != nil {
		return nil, fmt.Errorf("encode network rules: %w", err)
	}
	if r := cfg.Registerer; r != nil {
		if err := errors.Join(r.Register(bytes), r.Register(g.results), r.Register(g.open)); err != nil {
			return nil, fmt.Errorf("register network metrics: %w", err)
		}
	}
	return g, nil
}

// acquire counts a flow. An app may hold only as many as remain free, which leaves room
// for other apps.
func (g *Gateway) acquire(app string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.apps[app] >= g.free {
		if g.cfg.Exhausted != nil {
			g.cfg.Exhausted(app)
		}
		return fmt.Errorf("app %s has used up its share of this node's connections; close some, or raise the node's `ulimit -n`", app)
	}
	g.apps[app]++
	g.free--
	g.open.Inc()
	return nil
}

func (g *Gateway) release(app string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.apps[app]--
	if g.apps[app] == 0 {
		delete(g.apps, app)
	}
	g.free++
	g.open.Dec()
}

// connected counts a connection for Config.Connected, until closed is called.
func (g *Gateway) connected(o *Owner, to netpolicy.Destination) (closed func()) {
	key := functionServer{o.App, o.Function, netip.AddrPortFrom(to.Addr, to.Port)}
	g.mu.Lock()
	g.servers[key]++
	open := g.servers[key]
	g.mu.Unlock()
	if g.cfg.Connected != nil {
		g.cfg.Connected(o.App, o.Function, to, open)
	}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.servers[key]--
		if g.servers[key] == 0 {
			delete(g.servers, key)
		}
	}
}
