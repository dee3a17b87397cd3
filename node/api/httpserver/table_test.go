package httpserver

import (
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
