package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/peernet"
)

// stream implements raft.StreamLayer on the peer port. Raft dials by address only, so
// the expected node ID is embedded in the address (see joinAddr). This rejects a
// machine that has taken over another node's address.
type stream struct {
	net.Listener
	mux       *peernet.Mux
	proto     string
	advertise string
	dialMax   time.Duration
	stallMax  time.Duration // how long a request may make no progress
	// suspect reports whether a connection that was dialed at the given time may be broken.
	suspect func(NodeID, time.Time) bool
	ctx     context.Context // canceled by Close to abort dials and close all connections
	cancel  context.CancelFunc
}

var _ raft.StreamLayer = (*stream)(nil)

// newStream starts listening for proto.
func newStream(m *peernet.Mux, proto, advertise string, timings Timings, suspect func(NodeID, time.Time) bool) (*stream, error) {
	l, err := m.Listen(proto, peernet.MembersOnly)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &stream{
		Listener: l, mux: m, proto: proto, advertise: advertise,
		dialMax: timings.Dial, stallMax: timings.RPC, suspect: suspect, ctx: ctx, cancel: cancel,
	}, nil
}

// Dial implements raft.StreamLayer. It caps the timeout at dialMax, so that a dial does
// not keep hanging after a partition heals.
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if timeout <= 0 || timeout > s.dialMax {
		timeout = s.dialMax
	}
	id, addr := splitAddr(address)
	ctx, cancel := context.WithTimeout(s.ctx, timeout+s.mux.Slack(id))
	defer cancel()
	conn, err := s.mux.Dial(ctx, addr, s.proto, id)
	if err != nil {
		return nil, err
	}
	return &raftConn{PeerConn: conn, stream: s, dialed: time.Now(), close: s.closer(conn)}, nil
}

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &servedConn{Conn: conn, stallMax: s.stallMax, close: s.closer(conn)}, nil
}

// closer returns a function that closes a connection. The stream's end closes it too.
func (s *stream) closer(conn net.Conn) func() error {
	stop := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	return func() error {
		stop()
		return conn.Close()
	}
}

// progressBytes is how much of a request must leave within stallMax.
const progressBytes = 64 << 10

// raftConn carries this member's requests. It fails once it should be replaced, which makes Raft dial again.
//
// Raft sets one deadline for a whole request, which is too short for large entries on a slow link, and
// hours for a snapshot. Here it limits only the wait for the response, and the request must keep moving.
type raftConn struct {
	peernet.PeerConn
	stream   *stream
	dialed   time.Time
	patience time.Duration
	close    func() error
}

// SetDeadline implements net.Conn.
func (c *raftConn) SetDeadline(t time.Time) error {
	c.patience = time.Until(t)
	return nil
}

// Read implements net.Conn.
func (c *raftConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.patience)); err != nil {
		return 0, err
	}
	return c.PeerConn.Read(p)
}

// Write implements net.Conn.
func (c *raftConn) Write(p []byte) (written int, _ error) {
	if peernet.Superseded(c.PeerConn) || c.stream.suspect(c.Peer(), c.dialed) {
		return 0, fmt.Errorf("replace the connection to %s: %w", c.Peer(), net.ErrClosed)
	}
	for part := range slices.Chunk(p, progressBytes) {
		if err := c.SetWriteDeadline(time.Now().Add(c.stream.stallMax)); err != nil {
			return written, err
		}
		n, err := c.PeerConn.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// Close implements net.Conn.
func (c *raftConn) Close() error { return c.close() }

// servedConn carries another member's requests. It may be idle, but closes if a request stalls halfway.
type servedConn struct {
	net.Conn
	stallMax  time.Duration
	inRequest atomic.Bool // from its first byte until the response
	close     func() error
}

// Read implements net.Conn.
func (c *servedConn) Read(p []byte) (int, error) {
	var deadline time.Time
	if c.inRequest.Swap(true) {
		deadline = time.Now().Add(c.stallMax)
	}
	_ = c.SetReadDeadline(deadline) // Read reports a closed connection
	n, err := c.Conn.Read(p)
	if err != nil {
		_ = c.Close() // or the rest of this request would pass for the next
	}
	if errors.Is(err, net.ErrClosed) {
		return n, io.EOF // which Raft does not log
	}
	return n, err
}

// Write implements net.Conn.
func (c *servedConn) Write(p []byte) (int, error) {
	c.inRequest.Store(false)
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *servedConn) Close() error { return c.close() }

// Addr implements net.Listener. Raft advertises this address to peers.
func (s *stream) Addr() net.Addr { return advertised(s.advertise) }

// Close implements net.Listener.
func (s *stream) Close() error {
	s.cancel()
	return s.Listener.Close()
}

// advertised is an advertised address, which need not be local.
type advertised string

// Network implements net.Addr.
func (advertised) Network() string { return "tcp" }

// String implements net.Addr.
func (a advertised) String() string { return string(a) }

// joinAddr packs a node's id, which contains no "@", into its Raft address. Raft rejects
// two members with one address, so this also lets a reinstalled machine join while its
// old identity is still a member.
func joinAddr(id NodeID, addr string) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + addr)
}

// splitAddr undoes joinAddr; a plain address comes back without an id.
func splitAddr(a raft.ServerAddress) (NodeID, string) {
	id, addr, ok := strings.Cut(string(a), "@")
	if !ok {
		return "", string(a)
	}
	return NodeID(id), addr
}

// addresses resolves servers' current addresses for Raft. The Raft configuration has
// the address from when a server was added; Config.Servers is more recent.
type addresses struct {
	self      NodeID
	advertise string
	servers   func() []Server
	members   func() []Member
}

var _ raft.ServerAddressProvider = (*addresses)(nil)

// ServerAddr implements raft.ServerAddressProvider.
func (a *addresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	node := NodeID(id)
	if node == a.self {
		// Raft advertises this as the leader's address, so omit the ID.
		return raft.ServerAddress(a.advertise), nil
	}
	if addr, ok := a.lookup(node); ok {
		return joinAddr(node, addr), nil
	}
	return "", fmt.Errorf("no known address for %s", id)
}

// lookup checks Config.Servers first, then the Raft configuration.
func (a *addresses) lookup(id NodeID) (string, bool) {
	for _, s := range a.servers() {
		if s.ID == id && s.Addr != "" {
			return s.Addr, true
		}
	}
	for _, m := range a.members() {
		if m.ID == id {
			return m.Addr, true
		}
	}
	return "", false
}
