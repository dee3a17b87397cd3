package peernet

import (
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// relayProto carries a node ID and then a TLS session with that node, which the relay
	// cannot read.
	relayProto = "covey-relay"
	// relayAfter is the head start of a direct dial.
	relayAfter = 500 * time.Millisecond
	// relayTimeout limits a dial through a relay, and a check of the direct route.
	relayTimeout = 2 * time.Second
	// relayPause is the time between such checks, and between failed searches for a relay.
	relayPause = time.Second
	// relaysTried is how many peers one dial asks.
	relaysTried = 3
	// relayedMax limits the connections that a node relays. It closes further ones.
	relayedMax = 512
)

// routes is what a Mux has learned about the way to other nodes.
type routes struct {
	// peers is nil until Relay runs.
	peers atomic.Pointer[func() []Peer]

	mu       sync.Mutex
	detours  map[NodeID]*detour
	failed   map[NodeID]time.Time // the last dial, if it failed on every route
	searched map[NodeID]time.Time // the last search for a relay, if it failed
}

func newRoutes() routes {
	return routes{detours: map[NodeID]*detour{}, failed: map[NodeID]time.Time{}, searched: map[NodeID]time.Time{}}
}

// detour lasts while a node is reachable only through relays.
type detour struct {
	addr      string      // at which the direct dial failed
	confirmed atomic.Bool // the direct route has failed a check
	over      atomic.Bool
}

// Relay routes around broken links until ctx is done. It relays connections for other nodes,
// and lets Dial use relays. peers returns the other nodes that are believed to be up, and must
// not block. Call Relay only once.
func (m *Mux) Relay(ctx context.Context, peers func() []Peer) error {
	l, err := m.Listen(relayProto, MembersOnly)
	if err != nil {
		return err
	}
	m.routes.peers.Store(&peers)
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() { Serve(l, relayedMax, func(c net.Conn) { m.serveRelay(ctx, c, peers()) }) })
	for backoff.Sleep(ctx, relayPause) {
		m.checkDetours(ctx, peers)
	}
	return l.Close()
}

// serveRelay connects a member to the peer port of another, and never to any other address.
func (m *Mux) serveRelay(ctx context.Context, from net.Conn, peers []Peer) {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	_ = from.SetReadDeadline(time.Now().Add(relayTimeout))
	var id [256]byte // a length, and that many bytes
	if _, err := io.ReadFull(from, id[:1]); err != nil {
		return
	}
	want := id[1:][:id[0]]
	_, err := io.ReadFull(from, want)
	i := indexOf(peers, NodeID(want))
	if err != nil || i < 0 {
		return
	}
	to, err := m.cfg.Dial(ctx, peers[i].Addr)
	if err != nil {
		return
	}
	tuneConn(to)
	_ = from.SetReadDeadline(time.Time{})
	var back sync.WaitGroup
	back.Go(func() { splice(from, to) })
	splice(to, from)
	back.Wait()
}

// splice copies until either connection ends, and closes both.
func splice(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
	_ = from.Close()
}

func indexOf(peers []Peer, id NodeID) int {
	return slices.IndexFunc(peers, func(s Peer) bool { return s.ID == id })
}

// Dial connects to the peer port at addr using proto and verifies that the remote node
// is want. An empty want accepts any node of the cluster. ctx covers the dial and the
// handshake. While Relay runs, a dial that fails or takes long is also tried through peers.
// The error is always that of the direct dial.
func (m *Mux) Dial(ctx context.Context, addr, proto string, want NodeID) (PeerConn, error) {
	race, won := context.WithCancel(ctx)
	defer won()
	headStart, endHeadStart := context.WithTimeout(race, relayAfter+m.Slack(want))
	defer endHeadStart()
	m.routes.mu.Lock()
	if m.routes.detours[want] != nil {
		endHeadStart()
	}
	m.routes.mu.Unlock()

	var relayed *peerConn
	var searching sync.WaitGroup
	searching.Go(func() {
		<-headStart.Done()
		if race.Err() == nil {
			relayed = m.dialRelayed(race, proto, want)
			if relayed != nil {
				won()
			}
		}
	})
	conn, err := m.dialDirect(race, addr, proto, want)
	if err == nil {
		won()
	}
	endHeadStart()
	searching.Wait()
	if err == nil && relayed != nil {
		_ = relayed.Close()
	}

	m.routes.mu.Lock()
	defer m.routes.mu.Unlock()
	if err != nil && relayed == nil {
		if deadline, ok := ctx.Deadline(); ctx.Err() == nil || ok && time.Until(deadline) <= 0 { // not canceled
			m.routes.failed[want] = time.Now()
		}
		return nil, err
	}
	delete(m.routes.failed, want)
	if err == nil {
		return conn, nil
	}
	if m.routes.detours[want] == nil {
		m.routes.detours[want] = &detour{addr: addr}
	}
	relayed.detour = m.routes.detours[want]
	return relayed, nil
}

// PreferDirect replaces a new connection from Dial with a direct one, if a relay has won only by
// chance, as it can while the node starts. Otherwise it returns c, at the latest after two seconds.
func (m *Mux) PreferDirect(ctx context.Context, c net.Conn, proto string, want NodeID) net.Conn {
	relayed, ok := c.(*peerConn)
	if !ok || relayed.detour == nil || relayed.detour.confirmed.Load() {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	direct, err := m.dialDirect(ctx, relayed.detour.addr, proto, want)
	if err != nil {
		return c
	}
	m.log.Info().Str("peer", string(want)).Msg("replaced a relayed connection with a direct one")
	_ = c.Close()
	return direct
}

// dialRelayed asks a few random peers at once, and returns the first connection or nil.
func (m *Mux) dialRelayed(ctx context.Context, proto string, want NodeID) *peerConn {
	m.routes.mu.Lock()
	searched := m.routes.searched[want]
	m.routes.mu.Unlock()
	list := m.routes.peers.Load()
	if list == nil || time.Since(searched) < relayPause {
		return nil
	}
	peers := slices.Clone((*list)())
	i := indexOf(peers, want)
	if i < 0 {
		return nil // it is down, so no peer reaches it either
	}
	peers = slices.Delete(peers, i, i+1)
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })

	race, won := context.WithTimeout(ctx, relayTimeout)
	defer won()
	var first atomic.Pointer[peerConn]
	var dials sync.WaitGroup
	for _, via := range peers[:min(len(peers), relaysTried)] {
		dials.Go(func() {
			tunnel, err := m.dialDirect(race, via.Addr, relayProto, via.ID)
			if err != nil {
				return
			}
			_, _ = tunnel.Write(append([]byte{byte(len(want))}, want...)) // the handshake notices a failure
			if conn, err := m.handshake(race, tunnel, proto, want); err == nil && first.CompareAndSwap(nil, conn) {
				won()
			} else {
				_ = tunnel.Close()
			}
		})
	}
	dials.Wait()
	if first.Load() == nil && ctx.Err() == nil {
		m.routes.mu.Lock()
		defer m.routes.mu.Unlock()
		m.routes.searched[want] = time.Now()
	}
	return first.Load()
}

// checkDetours ends the detours to nodes that are directly reachable again, or down.
func (m *Mux) checkDetours(ctx context.Context, list func() []Peer) {
	m.routes.mu.Lock()
	detours := maps.Clone(m.routes.detours)
	for _, times := range []map[NodeID]time.Time{m.routes.failed, m.routes.searched} {
		maps.DeleteFunc(times, func(_ NodeID, at time.Time) bool { return time.Since(at) > time.Minute })
	}
	m.routes.mu.Unlock()
	var checks sync.WaitGroup
	defer checks.Wait()
	for id, d := range detours {
		checks.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, relayTimeout)
			defer cancel()
			peers := list()
			if i := indexOf(peers, id); i >= 0 && m.Ping(ctx, peers[i].Addr, id) != nil {
				if !d.confirmed.Swap(true) {
					m.log.Warn().Str("peer", string(id)).Msg("peer is reachable only through other nodes")
				}
				return
			}
			d.over.Store(true)
			if d.confirmed.Load() {
				m.log.Info().Str("peer", string(id)).Msg("no longer reaching peer through other nodes")
			}
			m.routes.mu.Lock()
			defer m.routes.mu.Unlock()
			delete(m.routes.detours, id)
		})
	}
}

// Detours returns the nodes that this one reaches only through relays, sorted.
func (m *Mux) Detours() (ids []NodeID) {
	m.routes.mu.Lock()
	defer m.routes.mu.Unlock()
	for id, d := range m.routes.detours {
		if d.confirmed.Load() && m.routes.failed[id].IsZero() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// FailedSince reports whether the last dial to a node ended after t, and failed on every route.
func (m *Mux) FailedSince(id NodeID, t time.Time) bool {
	m.routes.mu.Lock()
	defer m.routes.mu.Unlock()
	return m.routes.failed[id].After(t)
}

// Relayed reports whether a connection from Dial passes through a relay.
func Relayed(c net.Conn) bool {
	conn, ok := c.(*peerConn)
	return ok && conn.detour != nil
}

// Superseded reports whether a connection from Dial takes a detour that is no longer needed.
// It keeps working, and its owner should replace it when that interrupts nothing.
func Superseded(c net.Conn) bool {
	conn, ok := c.(*peerConn)
	return ok && conn.detour != nil && conn.detour.over.Load()
}
