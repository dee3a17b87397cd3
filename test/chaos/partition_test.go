package chaos

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/netns"
	"github.com/covey-dev/covey/test/testenv"
)

// The chaos test would prove nothing if its partitions let packets through.
func TestIntegrationCutLosesWhatGoesOneWay(t *testing.T) {
	testenv.Slow(t)
	needTools(t)
	n := newNetwork(t, netip.MustParseAddr("10.98.0.1"))
	one, other := newPeer(t, n, "one", "10.98.0.2"), newPeer(t, n, "other", "10.98.0.3")
	talk := func(want bool) {
		t.Helper()
		if err := one.send(other); err != nil {
			t.Fatal(err)
		}
		if got := other.hears(t, want); got != want {
			t.Errorf("one is heard by the other: %v, want %v", got, want)
		}
		if err := other.send(one); err != nil {
			t.Fatal(err)
		}
		if !one.hears(t, true) {
			t.Error("the other is not heard any more")
		}
	}
	talk(true)
	first := n.cut(one.addresses(), other.addresses())
	second := n.cut(one.addresses(), other.addresses())
	talk(false)
	first()
	talk(false) // the second fault is still active
	second()
	talk(true)
}

// peer is a socket in a namespace of its own.
type peer struct {
	addr netip.AddrPort
	conn *net.UDPConn
}

func newPeer(t *testing.T, n *network, name, addr string) *peer {
	t.Helper()
	p := &peer{addr: netip.AddrPortFrom(netip.MustParseAddr(addr), 7)}
	ns, err := n.join(name, p.addr.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ns.Close() })
	err = netns.Do(ns, func() (err error) {
		p.conn, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(p.addr))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.conn.Close() })
	return p
}

func (p *peer) addresses() []netip.Addr { return []netip.Addr{p.addr.Addr()} }

func (p *peer) send(to *peer) error {
	_, err := p.conn.WriteToUDPAddrPort([]byte("hello"), to.addr)
	return err
}

// hears uses a long timeout if a packet is expected, and a short one otherwise.
func (p *peer) hears(t *testing.T, expected bool) bool {
	t.Helper()
	wait := 200 * time.Millisecond
	if expected {
		wait = time.Minute
	}
	if err := p.conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
		t.Fatal(err)
	}
	_, _, err := p.conn.ReadFromUDPAddrPort(make([]byte, 16))
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return err == nil
}
