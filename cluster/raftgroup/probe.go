package raftgroup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/covey-dev/covey/cluster/peernet"
)

// prober runs on the leader. It probes each member's health over a dedicated connection
// and records when the member last responded.
type prober struct {
	g *Group

	ctx    context.Context // canceled by close
	cancel context.CancelFunc
	dials  sync.WaitGroup

	survey atomic.Pointer[diskSurvey]

	mu       sync.Mutex
	conns    map[NodeID]*probeConn
	lastSeen map[NodeID]time.Time // time of the last response, or else of the first probe
	latest   map[NodeID]health    // the last response
}

// probeConn is a connection to a member, possibly still being dialed. The dial outlives
// the probe that started it. On a busy machine a handshake can exceed the probe
// timeout, so restarting it for every probe would never succeed.
type probeConn struct {
	done chan struct{} // closed once conn and err are set
	conn peernet.PeerConn
	err  error
	busy chan struct{} // holds a value during a probe
}

// newProber returns a prober for one term as leader.
func newProber(g *Group) *prober {
	ctx, cancel := context.WithCancel(context.Background())
	return &prober{
		g: g, ctx: ctx, cancel: cancel,
		conns: make(map[NodeID]*probeConn), lastSeen: make(map[NodeID]time.Time), latest: make(map[NodeID]health),
	}
}

// unreachableFor returns how long a member has not responded. It returns 0 before the
// first probe, so that a new standby is not mistaken for a dead one.
func (p *prober) unreachableFor(id NodeID) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t, ok := p.lastSeen[id]; ok && id != p.g.cfg.ID {
		return time.Since(t)
	}
	return 0
}

// suspect reports whether a connection predates a long silence of the member. With a wrong MTU,
// heartbeats still pass while entries and probes do not. A new connection then fails or takes a
// relay, so a leader that cannot replicate loses its lease.
func (g *Group) suspect(id NodeID, dialed time.Time) bool {
	p := g.prober.Load()
	if p == nil {
		return false
	}
	overdue := p.unreachableFor(id) - g.cfg.Timings.RPC/2
	return overdue > 0 && time.Since(dialed) > overdue
}

// track starts tracking new members and forgets removed ones.
func (p *prober) track(members []Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := maps.Clone(p.lastSeen)
	for _, m := range members {
		if _, ok := p.lastSeen[m.ID]; !ok {
			p.lastSeen[m.ID] = time.Now()
		}
		delete(left, m.ID)
	}
	for id := range left {
		delete(p.lastSeen, id)
		delete(p.latest, id)
	}
}

// probeAll probes all members concurrently. An unresponsive member gets a negative
// LastContact, which autopilot treats as unhealthy. Omitting it would leave its old
// statistics in place.
func (p *prober) probeAll(ctx context.Context) map[raft.ServerID]*autopilot.ServerStats {
	var (
		mu    sync.Mutex
		stats = make(map[raft.ServerID]*autopilot.ServerStats)
		wg    sync.WaitGroup
	)
	members := p.g.Members()
	p.track(members)
	committed := p.g.raft.CommitIndex()
	for _, m := range members {
		wg.Go(func() {
			h, err := p.probe(ctx, m.ID)
			if err != nil {
				h = health{lastContact: -1}
			} else {
				p.record(m.ID, h)
				p.g.lags.observe(m.ID, committed-min(h.lastIndex, committed))
			}
			mu.Lock()
			defer mu.Unlock()
			stats[raft.ServerID(m.ID)] = &autopilot.ServerStats{
				LastContact: h.lastContact, LastTerm: h.lastTerm, LastIndex: h.lastIndex,
			}
		})
	}
	wg.Wait()
	p.summarize(members)
	return stats
}

func (p *prober) record(id NodeID, h health) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest[id] = h
	p.lastSeen[id] = time.Now()
}

// summarize finds the slowest member and ranks the voters' disks.
func (p *prober) summarize(members []Member) {
	g := p.g
	next := demand{slowest: g.raft.LastIndex(), size: g.Storage().Size}
	var survey diskSurvey
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		h, seen := p.latest[m.ID]
		if !seen { // the previous leader knew more
			h.lastIndex = g.demand.Load().slowest
		}
		next.slowest = min(next.slowest, h.lastIndex)
		if m.Role != Voter {
			continue
		}
		survey.voters++
		if seen && time.Since(p.lastSeen[m.ID]) < g.cfg.Timings.RPC {
			survey.disks = append(survey.disks, voterDisk{id: m.ID, capacity: h.capacity, low: h.low})
		}
	}
	slices.SortStableFunc(survey.disks, func(a, b voterDisk) int { return cmp.Compare(b.capacity, a.capacity) })
	p.survey.Store(&survey)
	g.demand.Store(&next)
}

// probeOnce probes a member on a new connection. A leader has no prober until its first commit.
func (g *Group) probeOnce(ctx context.Context, id NodeID) (health, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*g.cfg.Timings.Dial)
	defer cancel()
	p := newProber(g)
	defer p.close()
	return p.probe(ctx, id)
}

// probe probes one member, reusing the previous connection if possible.
func (p *prober) probe(ctx context.Context, id NodeID) (health, error) {
	if id == p.g.cfg.ID {
		return p.g.health(), nil
	}
	c := p.connect(id)
	select {
	case <-c.done:
	case <-ctx.Done():
		return health{}, fmt.Errorf("reach %s: %w", id, ctx.Err())
	}
	if c.err != nil {
		return health{}, c.err
	}
	d := *p.g.demand.Load()
	d.applied = p.g.Applied()
	if p.g.lags.copying(id) {
		d.applied = 0
	}
	h, err := c.probe(ctx, d)
	if err != nil {
		p.drop(id, c)
		return health{}, err
	}
	p.g.transport.endWait(raft.ServerID(id)) // the heartbeat may be stuck on an older connection
	if peernet.Superseded(c.conn) {
		p.drop(id, c)
	}
	return h, nil
}

// probe does one round trip within the context's deadline.
func (c *probeConn) probe(ctx context.Context, d demand) (health, error) {
	select {
	case c.busy <- struct{}{}:
		defer func() { <-c.busy }()
	case <-ctx.Done():
		return health{}, fmt.Errorf("probe health: %w", ctx.Err())
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(time.Second)
	}
	if err := c.conn.SetDeadline(deadline); err != nil {
		return health{}, fmt.Errorf("probe health: %w", err)
	}
	if _, err := c.conn.Write(d.encode()); err != nil {
		return health{}, fmt.Errorf("probe health: %w", err)
	}
	var b [FullPacket]byte
	if _, err := io.ReadFull(c.conn, b[:]); err != nil {
		return health{}, fmt.Errorf("probe health: %w", err)
	}
	return decodeHealth(b[:]), nil
}

// connect returns the cached connection or starts dialing.
func (p *prober) connect(id NodeID) *probeConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, ok := p.conns[id]; ok {
		return c
	}
	c := &probeConn{done: make(chan struct{}), busy: make(chan struct{}, 1)}
	if c.err = p.ctx.Err(); c.err != nil {
		close(c.done)
		return c
	}
	p.conns[id] = c
	p.dials.Go(func() {
		if c.conn, c.err = p.dial(id); c.err != nil {
			p.drop(id, c)
		}
		close(c.done)
	})
	return c
}

// dial connects using the dial timeout rather than the probe's.
func (p *prober) dial(id NodeID) (peernet.PeerConn, error) {
	addr, ok := p.g.addresses.lookup(id)
	if !ok {
		return nil, fmt.Errorf("probe health: no known address for %s", id)
	}
	ctx, cancel := context.WithTimeout(p.ctx, p.g.cfg.Timings.Dial)
	defer cancel()
	return p.g.cfg.Mux.Dial(ctx, addr, statProto(p.g.cfg.Name), id)
}

// drop closes a failed connection. The next probe dials again.
func (p *prober) drop(id NodeID, c *probeConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns[id] == c {
		delete(p.conns, id)
	}
	if c.conn != nil {
		_ = c.conn.Close()
	}
}

// close cancels all dials and closes all connections. Later probes fail.
func (p *prober) close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.dials.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		if c.conn != nil {
			_ = c.conn.Close()
		}
	}
	clear(p.conns)
}

// Quorum describes a group's voters. The zero value means that no leader responded.
type Quorum struct {
	Leader NodeID
	// Healthy counts the Voters that respond to the leader and apply its entries.
	Voters, Healthy int
	// Zones counts the zones of the voters. ZoneMayFail is set if the quorum would outlast any one.
	Zones       int
	ZoneMayFail bool
	// Behind lists the members that are catching up. It may be set without a Leader, if there is no quorum until they have.
	Behind  []Lag
	Storage Storage
	// NoRoom lists the Healthy voters that lack disk space while a majority has it. They are about to fail.
	NoRoom []NodeID
}

// Spare returns how many more voters may fail. It is negative without a quorum.
func (q Quorum) Spare() int { return q.Healthy - (q.Voters/2 + 1) }

// Quorum has the leader probe the voters now. It works on any node.
func (g *Group) Quorum(ctx context.Context) Quorum {
	if q, err := g.probeQuorum(ctx); err == nil {
		return q
	}
	return g.askPeers(ctx, query{Quorum: true}).Quorum
}

func (g *Group) probeQuorum(ctx context.Context) (Quorum, error) {
	healthy, err := g.probeMembers(ctx)
	behind := g.lags.list()
	if err != nil && g.IsLeader() && len(behind) > 0 {
		return Quorum{Behind: behind}, nil
	}
	if err != nil {
		return Quorum{}, err
	}
	q := g.quorumOf(g.Voters(), healthy)
	q.Behind = behind
	q.Storage = g.Storage()
	if ids, minority := g.withoutRoom(); minority {
		q.NoRoom = slices.DeleteFunc(ids, func(id NodeID) bool { return !slices.Contains(healthy, id) })
	}
	return q, nil
}

// quorumOf counts voters on the leader.
func (g *Group) quorumOf(voters, healthy []NodeID) Quorum {
	q := Quorum{Leader: g.cfg.ID, Voters: len(voters)}
	q.Zones, q.ZoneMayFail = zoneTolerance(g.cfg.Servers(), voters, healthy)
	for _, id := range voters {
		if slices.Contains(healthy, id) {
			q.Healthy++
		}
	}
	return q
}

// probeMembers returns the members that respond to this leader and follow it.
func (g *Group) probeMembers(ctx context.Context) (healthy []NodeID, _ error) {
	p := g.prober.Load()
	if p == nil || !g.IsLeader() {
		return nil, g.notLeader()
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timings.Dial/2)
	defer cancel()
	probed := p.probeAll(ctx)
	for _, behind := range g.lags.list() {
		delete(probed, raft.ServerID(behind.ID))
	}
	for id, s := range probed {
		if s.LastContact >= 0 && s.LastContact <= 2*g.cfg.Timings.Heartbeat {
			healthy = append(healthy, NodeID(id))
		}
	}
	return healthy, nil
}
