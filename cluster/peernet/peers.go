package peernet

import (
	"cmp"
	"context"
	"crypto/tls"
	"sync"
	"time"
)

// recordedAfter is the head start of the address that a caller names over the recorded one.
const recordedAfter = 200 * time.Millisecond

// NodeID is a node's permanent ID, used in its certificate and in every Raft group.
type NodeID string

// Peer is another node and the address of its peer port.
type Peer struct {
	ID   NodeID
	Addr string
}

// track wraps a connection, so that Expel finds it until it is closed.
func (m *Mux) track(conn *tls.Conn, peer NodeID) *peerConn {
	c := &peerConn{Conn: conn, peer: peer, open: &m.open}
	if peer == "" {
		return c
	}
	m.open.Store(c, nil)
	// A peer can draw out its handshake until after its removal and the call of Expel.
	if _, err := m.cfg.Identify(conn.ConnectionState().PeerCertificates[0]); err != nil {
		m.open.Delete(c)
		_ = conn.NetConn().Close()
	}
	return c
}

// Expel closes the connections from and to every node for which gone returns true, in all
// protocols and also through relays.
func (m *Mux) Expel(gone func(NodeID) bool) {
	for key := range m.open.Range {
		if c := key.(*peerConn); gone(c.peer) {
			m.open.Delete(c)
			_ = c.NetConn().Close() // its owner notices, and closes the rest
		}
	}
}

// dialDirect is Dial without relays. If addr fails or is slow, it also tries the recorded address.
// The error is always that of addr.
func (m *Mux) dialDirect(ctx context.Context, addr, proto string, want NodeID) (*peerConn, error) {
	recorded := addr
	if m.cfg.Recorded != nil {
		recorded = cmp.Or(m.cfg.Recorded(want), addr)
	}
	if recorded == addr {
		return m.dialAt(ctx, addr, proto, want)
	}
	race, won := context.WithCancel(ctx)
	defer won()
	headStart, endHeadStart := context.WithTimeout(race, recordedAfter)
	var second *peerConn
	var dialing sync.WaitGroup
	dialing.Go(func() {
		<-headStart.Done()
		if race.Err() == nil {
			second, _ = m.dialAt(race, recorded, proto, want)
			if second != nil {
				won()
			}
		}
	})
	conn, err := m.dialAt(race, addr, proto, want)
	if err == nil {
		won()
	}
	endHeadStart()
	dialing.Wait()
	if second == nil {
		return conn, err
	} else if err == nil {
		_ = conn.Close()
	}
	return second, nil
}
