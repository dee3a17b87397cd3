package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

// takenFor is longer than a surplus instance lives, so that asking again does not keep one alive.
const takenFor = 5 * time.Minute

// Node is a cluster member and its current liveness.
type Node struct {
	// Member is the node's record in the view. It is read-only.
	Member *state.Member
	// Usable means that the node is believed to be up. A draining member is never used.
	Usable bool
}

// node is the state kept per node ID. It is never freed, because a hundred bytes per ID
// is cheaper than renumbering.
type node struct {
	id    state.NodeID
	index int32
	// usable is false if the node is down, draining or not a member.
	usable atomic.Bool
	// linkDown is set while our link to the node is broken.
	linkDown atomic.Bool
	// The node's latest report gave others, which is Load.Busy without our own calls, in milliCPU. It
	// also gave Load.Taken, and the duration of a call.
	others, taken, call atomic.Int64
	reportedAt          atomic.Int64
	// sent is the CPU that our calls in flight to the node take, in milliCPU.
	sent atomic.Int64
	// roundTrip is in nanoseconds, or 0 before the first answer. samples counts the answers, up to steadyCalls.
	roundTrip, samples atomic.Int64
}

// routable reports whether calls may currently be sent to the node.
func (n *node) routable() bool { return n.usable.Load() && !n.linkDown.Load() }

// cpuLoad estimates the node's Load.Busy and Load.Taken. Other programs are forgotten after
// takenFor, or a node that gets no calls because of them would never get one again.
func (n *node) cpuLoad(now int64) (busy float64, taken int) {
	age := now - n.reportedAt.Load()
	if age < int64(takenFor) {
		taken = int(n.taken.Load())
	}
	others := faded(float64(n.others.Load()), age, time.Duration(n.call.Load()))
	return max(float64(n.sent.Load())+others, 0) / milliCPU, taken
}

// observeLoad records a report. Concurrent reports may mix, which does not matter.
func (n *node) observeLoad(l *capacity.Load, now int64) {
	n.others.Store(int64(l.Busy)*milliCPU - n.sent.Load())
	n.taken.Store(int64(l.Taken))
	n.call.Store(int64(assumed(l.Cost).Call))
	n.reportedAt.Store(now)
}

// observeRoundTrip follows a lower sample at once, and a higher one slowly, because that may include
// a large body or a busy moment. A lost update does not matter.
func (n *node) observeRoundTrip(sample int64) {
	known := cmp.Or(n.roundTrip.Load(), sample)
	n.roundTrip.Store(min(sample, known+known/16))
	if n.samples.Load() < steadyCalls {
		n.samples.Add(1)
	}
}

// distance returns the round trip, or 0 until it rests on several answers. The first answer includes
// a TLS handshake. Alone, it would make a neighbor seem farther away than a cold start takes.
func (n *node) distance() time.Duration {
	if n.samples.Load() < steadyCalls {
		return 0
	}
	return time.Duration(n.roundTrip.Load())
}

// table is a snapshot of the membership. It is immutable except for the nodes' flags
// and the eligibility cache.
type table struct {
	nodes   []*node // by index; omits nodes registered after the table was built
	members []*state.Member
	// cpus holds the members' CPU counts by index. It is a separate slice for cache
	// locality.
	cpus []uint16
	ring ring
	// places maps positions in a shared ring to node indexes. It is nil if the ring is
	// not shared.
	places []int32

	mu sync.Mutex
	// classes caches the eligible members for each set of requirements.
	classes map[string]bits
}

// registry assigns each node ID a dense index.
type registry struct {
	mu    sync.RWMutex
	byID  map[state.NodeID]*node
	nodes []*node
}

// lookup returns the node with that id, or nil.
func (r *registry) lookup(id state.NodeID) *node {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.byID[id]
}

// intern returns the node with that ID, registering it if it is new.
func (r *registry) intern(id state.NodeID) *node {
	if n := r.lookup(id); n != nil {
		return n
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.byID[id]; n != nil {
		return n
	}
	n := &node{id: id, index: int32(len(r.nodes))}
	r.byID[id] = n
	r.nodes = append(r.nodes, n)
	return n
}

// snapshot returns the nodes by index. The slice is clipped, so later appends never
// affect it.
func (r *registry) snapshot() []*node {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.nodes[:len(r.nodes):len(r.nodes)]
}

// SetNodes replaces the membership. It rebuilds the ring only if a member was added,
// removed or changed, not for a change in liveness. Call it from one goroutine.
func (s *Scheduler) SetNodes(nodes []Node) {
	old := s.table.Load()
	same := true
	present := map[int32]bool{}
	for _, in := range nodes {
		n := s.registry.intern(in.Member.ID)
		n.usable.Store(in.Usable && !in.Member.Draining)
		present[n.index] = true
		same = same && int(n.index) < len(old.members) && sameMember(old.members[n.index], in.Member)
	}
	for i, m := range old.members {
		if m != nil && !present[int32(i)] {
			old.nodes[i].usable.Store(false)
			s.forgetNode(int32(i))
			same = false
		}
	}
	if !same {
		s.table.Store(s.newTable(nodes))
	}
}

// sameMember reports whether a and b are equivalent for placement.
func sameMember(a, b *state.Member) bool {
	if a == b {
		return true
	}
	if a == nil || b == nil || !slices.Equal(a.Runtimes, b.Runtimes) {
		return false
	}
	sameMachine := a.OS == b.OS && a.Arch == b.Arch && a.CPUs == b.CPUs
	sameSandbox := a.SandboxLevel == b.SandboxLevel && a.Network == b.Network
	return sameMachine && sameSandbox && maps.Equal(a.Labels, b.Labels)
}

// newTable builds a table for nodes. Other registered indexes get a nil member.
func (s *Scheduler) newTable(nodes []Node) *table {
	all := s.registry.snapshot()
	t := &table{nodes: all, members: make([]*state.Member, len(all)), cpus: make([]uint16, len(all)), classes: map[string]bits{}}
	ringed := make([]*node, 0, len(nodes))
	for _, in := range nodes {
		n := s.registry.intern(in.Member.ID)
		t.members[n.index] = in.Member
		t.cpus[n.index] = uint16(min(max(in.Member.CPUs, 1), math.MaxUint16))
		ringed = append(ringed, n)
	}
	t.ring = s.cfg.Rings.ring(ringed)
	if s.cfg.Rings != nil {
		t.places = make([]int32, len(ringed))
		for i, n := range ringed {
			t.places[i] = n.index
		}
	}
	return t
}

// SetLink records whether our link to a node is up. Routing to the node stops as soon
// as it is down. The node need not be known yet.
func (s *Scheduler) SetLink(id state.NodeID, up bool) { s.registry.intern(id).linkDown.Store(!up) }

// eligible returns the members that can run cfg. The set is shared and must not be
// modified.
func (t *table) eligible(cfg *clusterpb.VersionConfig) bits {
	var key strings.Builder
	fmt.Fprintf(&key, "%s|%s|%t|%d|%t", cfg.GetRuntime(), cfg.GetBase(), state.IsImage(cfg), cfg.GetMinSandbox(), cfg.GetNetworkRestricted())
	for _, a := range cfg.GetArtifacts() {
		fmt.Fprintf(&key, "|%s/%s/%s", a.GetOs(), a.GetArch(), a.GetInterpreter())
	}
	for _, name := range slices.Sorted(maps.Keys(cfg.GetNodeSelector())) {
		fmt.Fprintf(&key, "|%s=%s", name, cfg.GetNodeSelector()[name])
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	set, ok := t.classes[key.String()]
	if !ok {
		set = newBits(len(t.members))
		for i, m := range t.members {
			if m != nil && m.Eligible(cfg) {
				set.set(int32(i))
			}
		}
		t.classes[key.String()] = set
	}
	return set
}

// runners returns the eligible nodes that the assignment allows. A version with a max
// runs only on nodes that have a share.
func (t *table) runners(s *registry, v *state.Version, a *state.Assignment) bits {
	eligible := t.eligible(v.Config)
	if v.Config.GetMaxInstances() == 0 && (a == nil || a.Everywhere) {
		return eligible
	}
	if a == nil {
		return nil
	}
	set := newBits(len(t.members))
	for i := range a.Shares {
		n := s.lookup(a.Shares[i].Node)
		noShare := v.Config.GetMaxInstances() > 0 && a.Shares[i].Max == 0
		if n == nil || !eligible.has(n.index) || noShare {
			continue
		}
		set.set(n.index)
	}
	return set
}
