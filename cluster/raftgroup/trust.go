package raftgroup

import (
	"errors"
	"io"
	"net"

	"github.com/covey-dev/covey/cluster/peernet"
)

// errNotVoter refuses a request that only a leader or a candidate has reason to send.
var errNotVoter = errors.New("the caller is not a voter")

// Trusts reports whether a node is a voter, according to Config.Votes or to the configuration of a
// member. Raft itself believes whoever claims a higher term. Trusts does not block.
func (g *Group) Trusts(id NodeID) bool {
	if g.cfg.Votes == nil || g.cfg.Votes(id) {
		return true
	}
	return g.opened.Load() && g.RoleOf(id) == Voter && g.RoleOf(g.cfg.ID) != Observer
}

// votersOnly is a listener whose connections fail once they carry data from a node that is not a voter.
type votersOnly struct {
	net.Listener
	g *Group
}

// Accept implements net.Listener.
func (l votersOnly) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	peer, _ := peernet.PeerOf(c)
	return voterConn{c, l.g, peer}, nil
}

type voterConn struct {
	net.Conn
	g    *Group
	peer NodeID
}

// Read implements net.Conn. It checks each time, because a connection can outlive a vote.
func (c voterConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.g.Trusts(c.peer) {
		// This node may just not know of the voter yet, which then tries again.
		c.g.log.Debug().Str("peer", string(c.peer)).Msg("refused a raft request from a non-voter")
		return 0, io.EOF
	}
	return n, err
}
