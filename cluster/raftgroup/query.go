package raftgroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/covey-dev/covey/cluster/peernet"
)

const (
	// maxQueries limits the queries that a member serves at once.
	maxQueries = 64
	// maxQueryBytes limits a query and its answer.
	maxQueryBytes = 4 << 10
)

// queryProto returns the protocol name for queries. They are rare, so each uses its own
// connection. They work from Open on, because two starting nodes may depend on each other
// for the repair of different groups.
func queryProto(name string) string { return "covey-query-" + name }

// query is a request to another node. One field is set.
type query struct {
	Remove  bool   // asks the leader to remove the caller
	Quorum  bool   // asks the leader for the health of the voters
	Release NodeID // asks the leader to take a node's vote
	DryRun  bool   // goes with Release
	Disk    bool   // asks a follower to prove that its disk is fast
	HashAt  Index  // asks for the state hash
}

// answer is the response to a query.
type answer struct {
	Error       string
	Index, Term uint64 // at which the caller was no longer a member
	Quorum      Quorum
	Hash        uint64
	Leads       bool
}

// ask sends a query to one node.
func (c *Config) ask(ctx context.Context, to Server, q query) (a answer, err error) {
	conn, err := c.Mux.Dial(ctx, to.Addr, queryProto(c.Name), to.ID)
	if err != nil {
		return a, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err = json.NewEncoder(conn).Encode(q); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxQueryBytes)).Decode(&a)
	}
	if err == nil && a.Error != "" {
		err = errors.New(a.Error)
	}
	return a, err
}

// askLeader sends a query that only the leader answers to all of servers at once.
func (c *Config) askLeader(ctx context.Context, servers []Server, q query) (answer, bool) {
	ctx, cancel := context.WithTimeout(ctx, c.Timings.RPC)
	defer cancel()
	answers := make(chan answer, len(servers))
	var asking sync.WaitGroup
	for _, s := range servers {
		asking.Go(func() {
			if a, err := c.ask(ctx, s, q); err == nil {
				answers <- a
				cancel()
			}
		})
	}
	asking.Wait()
	close(answers)
	a, ok := <-answers
	return a, ok
}

// askPeers sends a query to the leader, or to all voters if this one does not know the leader.
// The answer is zero if no leader has responded.
func (g *Group) askPeers(ctx context.Context, q query) answer {
	servers := slices.DeleteFunc(g.cfg.others(), func(s Server) bool { return !g.Trusts(s.ID) })
	if leader, _ := g.Leader(); leader != "" && g.RoleOf(g.cfg.ID) != Observer {
		servers = []Server{g.server(leader)}
	}
	a, _ := g.cfg.askLeader(ctx, servers, q)
	return a
}

// serveQueries answers queries until the returned function is called.
func (g *Group) serveQueries() (stop func(), err error) {
	l, err := g.cfg.Mux.Listen(queryProto(g.cfg.Name), peernet.MembersOnly)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { peernet.Serve(l, maxQueries, func(c net.Conn) { g.serveQuery(ctx, c) }) })
	return func() {
		cancel()
		_ = l.Close()
		serving.Wait()
	}, nil
}

func (g *Group) serveQuery(ctx context.Context, c net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timings.RPC)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	var (
		q query
		a answer
	)
	err := json.NewDecoder(io.LimitReader(c, maxQueryBytes)).Decode(&q)
	caller, _ := peernet.PeerOf(c)
	releasesOther := q.Release != "" && q.Release != caller && !q.DryRun
	switch {
	case err != nil:
	case (q.Disk || releasesOther) && !g.Trusts(caller):
		err = errNotVoter
	case q.Remove:
		a, err = g.removeDamaged(ctx, caller)
	case q.Quorum:
		a.Quorum, err = g.probeQuorum(ctx)
	case q.Release != "":
		a.Quorum, err = g.release(ctx, q.Release, q.DryRun)
	case q.Disk:
		err = g.proveDisk()
	case q.HashAt > 0:
		a, err = g.hashAt(ctx, q.HashAt)
	default:
		err = fmt.Errorf("answer query: %w", errors.ErrUnsupported)
	}
	if err != nil {
		a.Error = err.Error()
	}
	_ = json.NewEncoder(c).Encode(a) // the caller notices a failure
}
