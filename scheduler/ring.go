package scheduler

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/covey-dev/covey/cluster/state"
)

// virtualNodes is the number of ring points per node. With 32, the busiest of 1,000
// nodes owns about 1.6 times its fair share, which the load estimates even out. More
// points cost memory and slow down rebuilds.
const virtualNodes = 32

// ring is a consistent-hash ring. It is immutable.
type ring []point

type point struct {
	hash uint64
	node int32
}

// newRing builds a ring of the given nodes.
func newRing(nodes []*node) ring {
	r := make(ring, 0, len(nodes)*virtualNodes)
	for _, n := range nodes {
		for i := range virtualNodes {
			r = append(r, point{hash: pointHash(n.id, i), node: n.index})
		}
	}
	slices.SortFunc(r, func(a, b point) int {
		return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.node, b.node))
	})
	return r
}

// pointHash hashes a node's ith point. It determines where versions run, so it must be
// the same on all nodes and in all releases.
func pointHash(id state.NodeID, i int) uint64 {
	b := make([]byte, 0, 64)
	b = append(b, id...)
	b = binary.LittleEndian.AppendUint32(b, uint32(i))
	return xxhash.Sum64(b)
}

// from returns the position of the first point at or after hash. A result of len(r)
// means wrapping around to the start.
func (r ring) from(hash uint64) int {
	start, _ := slices.BinarySearchFunc(r, hash, func(p point, h uint64) int { return cmp.Compare(p.hash, h) })
	return start
}

// walk yields each node once, in ring order starting at hash, until yield returns
// false. All node indexes must be less than nodes.
func (r ring) walk(hash uint64, nodes int, yield func(index int32) bool) {
	start := r.from(hash)
	seen := newBits(nodes)
	for i := range r {
		p := r[(start+i)%len(r)]
		if seen.has(p.node) {
			continue
		}
		seen.set(p.node)
		if !yield(p.node) {
			return
		}
	}
}

// bits is a set of node indexes. Indexes beyond its length are absent.
type bits []uint64

func newBits(n int) bits { return make(bits, (n+63)/64) }

func (b bits) has(i int32) bool {
	w := int(i >> 6)
	return w < len(b) && b[w]&(1<<(uint(i)&63)) != 0
}

func (b bits) set(i int32) { b[i>>6] |= 1 << (uint(i) & 63) }

func (b bits) clear(i int32) {
	if w := int(i >> 6); w < len(b) {
		b[w] &^= 1 << (uint(i) & 63)
	}
}

// grown returns b with room for index i.
func (b bits) grown(i int32) bits {
	if missing := int(i>>6) + 1 - len(b); missing > 0 {
		b = append(b, make(bits, missing)...)
	}
	return b
}

// Rings lets many simulated schedulers share identical hash rings. It is safe for
// concurrent use.
type Rings struct {
	mu     sync.Mutex
	sorted map[uint64]ring // keyed by a hash of the ordered member list; guarded by mu
}

// ring returns the ring for nodes. If r is nil, it builds an unshared one.
func (r *Rings) ring(nodes []*node) ring {
	if r == nil {
		return newRing(nodes)
	}
	key := xxhash.New()
	for _, n := range nodes {
		_, _ = key.WriteString(string(n.id))
		_, _ = key.Write([]byte{0})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sorted == nil {
		r.sorted = map[uint64]ring{}
	}
	shared, ok := r.sorted[key.Sum64()]
	if !ok {
		numbered := make([]*node, len(nodes))
		for i, n := range nodes {
			numbered[i] = &node{id: n.id, index: int32(i)}
		}
		shared = newRing(numbered)
		r.sorted[key.Sum64()] = shared
	}
	return shared
}
