package lobby

import (
	"fmt"
	"net"
	"testing"
)

type fakeConn struct {
	net.Conn
	ip     string
	closed bool
}

func (c *fakeConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.ip)} }

func (c *fakeConn) Close() error {
	c.closed = true
	return nil
}

func TestAFloodDisplacesOnlyItself(t *testing.T) {
	t.Parallel()
	l, member := New(4), &fakeConn{ip: "192.0.2.1"}
	leave := l.Enter(member)
	var flood []*fakeConn
	var leaves []func() bool
	for i := range 100 {
		flood = append(flood, &fakeConn{ip: fmt.Sprintf("2001:db8::%x", i)})
		leaves = append(leaves, l.Enter(flood[i]))
	}
	if member.closed || !leave() || leave() {
		t.Error("the member lost its seat, or left twice")
	}
	for i, c := range flood {
		if newest := i >= 97; c.closed == newest || leaves[i]() != newest {
			t.Errorf("connection %d: closed is %v", i, c.closed)
		}
	}
	if len(l.seats)+len(l.sources) > 0 {
		t.Errorf("an empty lobby holds %v and %v", l.seats, l.sources)
	}
}
