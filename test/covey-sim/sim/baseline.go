package sim

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// randomPolicy sends each call to a random node.
type randomPolicy struct{ basePolicy }

func newRandom(*Sim) (policy, error) { return randomPolicy{}, nil }

func (randomPolicy) place(s *Sim, c *call) int32 { return s.any(c) }

// any returns a random node that has not been tried.
func (s *Sim) any(c *call) int32 {
	for range 64 {
		if n := int32(s.random.below(len(s.nodes))); s.mayTry(c, n) {
			return n
		}
	}
	return nowhere
}

// roundRobin cycles through the nodes. Each entry node starts at a random position.
type roundRobin struct {
	basePolicy
	next []int32
}

func newRoundRobin(s *Sim) (policy, error) {
	p := &roundRobin{next: make([]int32, len(s.nodes))}
	for i := range p.next {
		p.next[i] = int32(s.random.below(len(s.nodes)))
	}
	return p, nil
}

func (p *roundRobin) place(s *Sim, c *call) int32 {
	for range s.nodes {
		n := p.next[c.entry]
		p.next[c.entry] = (n + 1) % int32(len(s.nodes))
		if s.mayTry(c, n) {
			return n
		}
	}
	return nowhere
}

// twoChoices picks the less loaded of two random nodes, using gossiped loads.
type twoChoices struct{ basePolicy }

func newTwoChoices(*Sim) (policy, error) { return twoChoices{}, nil }

func (twoChoices) place(s *Sim, c *call) int32 {
	a, b := s.any(c), s.any(c)
	if a >= 0 && b >= 0 && s.load(b) < s.load(a) {
		return b
	}
	return a
}

// leastConnections is HAProxy's leastconn, as one proxy in front of the whole cluster. It knows all calls
// in flight, and takes turns among equals.
type leastConnections struct {
	basePolicy
	calls []int32 // by node
	next  int
}

func newLeastConnections(s *Sim) (policy, error) {
	return &leastConnections{calls: make([]int32, len(s.nodes))}, nil
}

func (p *leastConnections) place(s *Sim, c *call) int32 {
	best := nowhere
	for i := range s.nodes {
		n := int32((p.next + i) % len(s.nodes))
		if fewer := best < 0 || p.calls[n] < p.calls[best]; fewer && s.mayTry(c, n) {
			best = n
		}
	}
	if best >= 0 {
		p.calls[best]++
		p.next = int(best) + 1
	}
	return best
}

func (p *leastConnections) responded(_ *Sim, c *call, _ bool) { p.calls[c.node]-- }

// leastLoaded picks the node with the lowest gossiped load. It breaks ties randomly, so
// that entry nodes do not all pick the same one.
type leastLoaded struct{ basePolicy }

func newLeastLoaded(*Sim) (policy, error) { return leastLoaded{}, nil }

func (leastLoaded) place(s *Sim, c *call) int32 {
	best := nowhere
	lowest := int32(0)
	first := s.random.below(len(s.nodes))
	for i := range s.nodes {
		n := int32((first + i) % len(s.nodes))
		if l := s.load(n); (best < 0 || l < lowest) && s.mayTry(c, n) {
			best, lowest = n, l
			if l == 0 {
				break
			}
		}
	}
	return best
}

// homes places calls by consistent hashing of the function.
type homes struct {
	basePolicy
	ring []homePoint
	// bounded skips nodes whose gossiped load exceeds 1.25 times the mean.
	bounded bool
}

type homePoint struct {
	hash uint64
	node int32
}

func hash(kind byte, a, b int) uint64 {
	buf := [17]byte{kind}
	binary.LittleEndian.PutUint64(buf[1:], uint64(a))
	binary.LittleEndian.PutUint64(buf[9:], uint64(b))
	return xxhash.Sum64(buf[:])
}

func newHomes(s *Sim) *homes {
	const points = 32
	p := &homes{}
	for n := range s.nodes {
		for i := range points {
			p.ring = append(p.ring, homePoint{hash(1, n, i), int32(n)})
		}
	}
	slices.SortFunc(p.ring, func(a, b homePoint) int { return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.node, b.node)) })
	return p
}

// newHome returns the home-node policy. Calls go to the node that their function hashes
// to, or to the next ones if it refuses.
func newHome(s *Sim) (policy, error) { return newHomes(s), nil }

// newBounded returns a policy of consistent hashing with bounded loads.
func newBounded(s *Sim) (policy, error) {
	p := newHomes(s)
	p.bounded = true
	return p, nil
}

// accepts refuses when the CPUs are busy, unless this is the last attempt.
func (p *homes) accepts(_ *Sim, n *node, c *call) bool {
	return c.sends == maxSends || float64(len(n.jobs)) < n.cpus
}

func (p *homes) place(s *Sim, c *call) int32 {
	if c.sends == maxSends-1 {
		return s.any(c) // all home nodes are busy, so pick any node
	}
	bound := int32(1 << 30)
	if p.bounded {
		sum := 0
		for n := range s.nodes {
			sum += int(s.load(int32(n)))
		}
		bound = int32(1.25*float64(sum)/float64(len(s.nodes))) + 1
	}
	start, _ := slices.BinarySearchFunc(p.ring, hash(0, int(c.fn), 0), func(h homePoint, x uint64) int { return cmp.Compare(h.hash, x) })
	fallback := nowhere
	for i := range p.ring {
		n := p.ring[(start+i)%len(p.ring)].node
		if !s.mayTry(c, n) {
			continue
		}
		if s.load(n) < bound {
			return n
		}
		if fallback < 0 {
			fallback = n
		}
	}
	return fallback
}
