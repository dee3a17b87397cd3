package plugins

import (
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// backlogged is a server that has left one byte from one client unread.
type backlogged struct {
	Process
	client netip.AddrPort
}

func (b backlogged) Unread(_, client netip.AddrPort) int {
	if client == b.client {
		return 1
	}
	return 0
}

func TestUnacceptedConnectionsDoNotHideTheRequestsThatWereRead(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dial := func(uses int) *serverConn {
		conn, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return &serverConn{TCPConn: conn, uses: uses}
	}
	unaccepted, reused := dial(0), dial(1)
	testenv.FakeTime(t, func(t *testing.T) {
		var sent sentRequests
		for range 2 * maxLookups {
			sent.add(unaccepted, 1)
		}
		for range 100 {
			sent.add(reused, 1)
		}
		time.Sleep(time.Second)
		if read, lag := sent.progress(backlogged{client: addrPort(unaccepted.LocalAddr())}); read != 100 || lag != time.Second {
			t.Errorf("%d requests count as read with a lag of %v, want 100 and 1s", read, lag)
		}
	})
}

func TestConnectionsIdleForHalfOfTheServersTimeout(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]time.Duration{
		"": maxIdle, "timeout=1": maxIdle, "timeout=-3": maxIdle, "max=5": maxIdle,
		"timeout=4, max=100": 2 * time.Second, "timeout=99999999999": maxAge,
	} {
		if got := idleLimit(http.Header{"Keep-Alive": {header}}); got != want {
			t.Errorf("%q: %v, want %v", header, got, want)
		}
	}
}
