package executor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/netpolicy"
)

func TestManyConnectionsToOneServerAreReported(t *testing.T) {
	t.Parallel()
	var e Executor
	host := netip.MustParseAddr("10.0.0.1")
	e.NoteConnections("shop", "few", netpolicy.Destination{Addr: host, Port: 5432}, 10)
	e.NoteConnections("shop", "web", netpolicy.Destination{Addr: host, Port: 443}, 90)
	e.NoteConnections("shop", "many", netpolicy.Destination{Addr: host, Port: 5432}, 90)
	if errs := e.Warnings(); len(errs) != 1 || !strings.Contains(errs[0].Error(), "shop/many had 90 connections open to 10.0.0.1:5432") {
		t.Errorf("the warnings are %v", errs)
	}
}
