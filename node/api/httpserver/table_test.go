package httpserver

import (
	"net"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/budget"
)

func TestStrangersOnASidePortHoldLittle(t *testing.T) {
	t.Parallel()
	api := New(DefaultConfig(), nil, nil, zerolog.Nop())
	side := api.OnSidePort(nil, nil)
	l := &listener{connTable: side.conns, metrics: side.metrics, limits: limits{total: side.cfg.MaxConns, budget: budget.New(1 << 30)}}
	for range 1000 {
		if victim, ok := l.tryGrow(&conn{owner: l}, ConnMemory+http2Memory); !ok && victim == nil {
			t.Fatal("strangers keep a new connection out")
		}
	}
	if l.memory > 16<<20 || api.conns.memory != 0 {
		t.Errorf("they hold %d bytes, and %d of the API's", l.memory, api.conns.memory)
	}
}

// connect adds an HTTP/2 connection to the table of s.
func connect(t *testing.T, s *Server) *conn {
	t.Helper()
	l := &listener{connTable: s.conns, metrics: s.metrics, limits: limits{total: s.cfg.MaxConns, budget: s.cfg.Budget}}
	c := &conn{owner: l}
	c.Conn, _ = net.Pipe()
	_, c.header.hold = s.cfg.Budget.Hold(t.Context(), budget.Share{Kind: budget.Client})
	if !l.grow(c, ConnMemory) || !l.grow(c, http2Memory) {
		t.Fatal("a new connection was refused")
	}
	return c
}

func TestStrangersConnectionsDisplaceOnlyEachOther(t *testing.T) {
	t.Parallel()
	const limit, callers = 32 << 20, 500
	cfg := DefaultConfig()
	cfg.Budget = budget.New(limit)
	api := New(cfg, nil, nil, zerolog.Nop())
	domains := api.OnPort(nil, nil, nil)
	kept := []*conn{connect(t, NewInternal(cfg, nil, zerolog.Nop()))}
	for range callers {
		connect(t, domains)
		connect(t, api).requests.Store(1)
		caller := connect(t, api)
		caller.Trust()
		kept = append(kept, caller)
	}
	if held := api.conns.memory - callers*ConnMemory; held > limit/4 {
		t.Errorf("strangers hold %d bytes", held)
	}
	for i, c := range kept {
		if c.closed.Load() {
			t.Fatalf("strangers displaced caller %d", i)
		}
	}
	for c := range api.conns.conns {
		_ = c.Close()
	}
	if !cfg.Budget.TakeConnection(limit/4) || cfg.Budget.TakeConnection(1) {
		t.Error("the connections did not return exactly what they took")
	}
}
