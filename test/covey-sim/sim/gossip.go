package sim

// gossip models the delayed information that nodes have about each other.
type gossip struct {
	staleness int64
	// warm holds every announcement by function, in order.
	warm [][]announcement
	// offset is each node's gossip delay, between 0.5 and 1.5 times the staleness.
	offset []int64

	// loads holds each node's last published job count, and published the time of
	// publication.
	loads     []int32
	published []int64

	// cuts holds broken links, keyed by from<<32|to. dead marks the nodes that gossip
	// has declared dead.
	cuts map[int64]struct{}
	dead []bool
}

// announcement says whether a function is warm on a node.
type announcement struct {
	at   int64
	node int32
	warm bool
}

func newGossip(s *Sim) gossip {
	g := gossip{
		staleness: int64(s.cfg.Staleness), warm: make([][]announcement, len(s.functions)),
		offset: make([]int64, len(s.nodes)), loads: make([]int32, len(s.nodes)),
		published: make([]int64, len(s.nodes)), cuts: map[int64]struct{}{}, dead: make([]bool, len(s.nodes)),
	}
	for i := range g.offset {
		u := float64(s.random.next()>>11) / (1 << 53)
		g.offset[i] = int64((0.5 + u) * float64(g.staleness))
		g.published[i] = -int64(u * float64(g.staleness))
	}
	return g
}

// announce gossips that a pool gained its first instance or lost its last.
func (s *Sim) announce(p *pool, warm bool) {
	s.gossip.warm[p.fn] = append(s.gossip.warm[p.fn], announcement{at: s.now, node: p.node.id, warm: warm})
	s.stats.deltas++
}

// load returns a node's last published load. Nodes publish once per staleness interval,
// each at its own phase.
func (s *Sim) load(n int32) int32 {
	g := &s.gossip
	if g.staleness == 0 {
		return int32(len(s.nodes[n].jobs))
	}
	s.publish(&s.nodes[n])
	return g.loads[n]
}

// publish records a node's load if a publication is due. Call it before the load
// changes.
func (s *Sim) publish(n *node) {
	g := &s.gossip
	if g.staleness == 0 || s.now < g.published[n.id]+g.staleness {
		return
	}
	g.published[n.id] = s.now - (s.now-g.published[n.id])%g.staleness
	g.loads[n.id] = int32(len(n.jobs))
}

func link(from, to int32) int64 { return int64(from)<<32 | int64(to) }

// cut records a broken link.
func (g *gossip) cut(from, to int32) { g.cuts[link(from, to)] = struct{}{} }

// usable reports whether node from believes that node to is reachable.
func (s *Sim) usable(from, to int32) bool {
	if s.gossip.dead[to] {
		return false
	}
	if len(s.gossip.cuts) == 0 {
		return true
	}
	_, cut := s.gossip.cuts[link(from, to)]
	return !cut
}
