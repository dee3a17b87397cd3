package executor

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/internal/netpolicy"
)

func TestManyConnectionsToOneServerAreReported(t *testing.T) {
	t.Parallel()
	var e Executor
	e.pools.Store(&map[Key]*pool{})
	host := netip.MustParseAddr("10.0.0.1")
	e.NoteConnections("shop", "few", netpolicy.Destination{Addr: host, Port: 5432}, 10)
	e.NoteConnections("shop", "web", netpolicy.Destination{Addr: host, Port: 443}, 90)
	e.NoteConnections("shop", "many", netpolicy.Destination{Addr: host, Port: 5432}, 90)
	if errs := e.Warnings(); len(errs) != 1 || !strings.Contains(errs[0].Error(), "shop/many had 90 connections open to 10.0.0.1:5432") {
		t.Errorf("the warnings are %v", errs)
	}
}

func TestInstanceThatOnlyFinishesItsCallGetsNewRules(t *testing.T) {
	var b *barrier
	onFakes(t, func(_ *Config, l *fakeLauncher) { b = newBarrier(); l.handler = b.handle }, func(t *testing.T, r *rig) {
		result := make(chan error, 1)
		go func() { result <- r.call(t.Context(), testSpec(), "r") }()
		synctest.Wait()
		r.Reconcile(nil)
		r.UpdateNetwork(func(*Spec) netpolicy.Policy { return netpolicy.Policy{App: "stricter"} })
		if got := r.l.instances()[0].owner.policy(); got.App != "stricter" {
			t.Errorf("the instance has the rules %+v", got)
		}
		close(b.open)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
