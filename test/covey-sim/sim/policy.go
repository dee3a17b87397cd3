package sim

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/scheduler"
)

// Policy is a placement strategy.
type Policy struct {
	// Name is the policy's name in reports.
	Name string
	// free means that messages have no latency.
	free  bool
	build func(s *Sim) (policy, error)
}

// policy is a running Policy. The engine calls its methods, which must submit calls
// only through Sim.
type policy interface {
	// place returns the target node for a call at its entry node, or nowhere or held.
	place(s *Sim, c *call) int32
	// responded is called when the entry node gets a response or refusal. c.load is
	// set, as is c.broken for a refusal.
	responded(s *Sim, c *call, refused bool)
	// accepts reports whether node n accepts a call sent to it.
	accepts(s *Sim, n *node, c *call) bool
	// freed is called when a pool gains a free slot. cold is the start time if the
	// instance is new.
	freed(s *Sim, p *pool, cold int64)
	// changed is called when a node's job count changes.
	changed(s *Sim, n *node)
	// membership is called when gossip declares a node dead or alive.
	membership(s *Sim, n int32, up bool)
	// event handles an event that the policy scheduled.
	event(s *Sim, e *event)
}

// basePolicy provides no-op defaults for policy.
type basePolicy struct{}

func (basePolicy) responded(*Sim, *call, bool)     {}
func (basePolicy) accepts(*Sim, *node, *call) bool { return true }
func (basePolicy) freed(*Sim, *pool, int64)        {}
func (basePolicy) changed(*Sim, *node)             {}
func (basePolicy) membership(*Sim, int32, bool)    {}
func (basePolicy) event(*Sim, *event)              {}

// mayTry reports whether the call may be sent to a node.
func (s *Sim) mayTry(c *call, n int32) bool { return !c.wasTried(n) && s.usable(c.entry, n) }

// Policies returns all policies, with Covey's first and the central queue last.
func Policies() []Policy {
	return []Policy{
		{Name: "covey", build: newCovey},
		{Name: "random", build: newRandom},
		{Name: "round robin", build: newRoundRobin},
		{Name: "two choices", build: newTwoChoices},
		{Name: "least connections", build: newLeastConnections},
		{Name: "least loaded", build: newLeastLoaded},
		{Name: "join idle queue", build: newJoinIdle},
		{Name: "bounded hashing", build: newBounded},
		{Name: "late binding", build: newLateBinding},
		{Name: "pull", build: newPull},
		{Name: "home node", build: newHome},
		{Name: "central queue", free: true, build: newCentral},
	}
}

// covey runs the real scheduler on each entry node.
type covey struct {
	basePolicy
	epoch      time.Time
	members    []scheduler.Node
	index      map[state.NodeID]int32
	versions   []*state.Version
	entries    []*coveyEntry // by node; nil except on entry nodes
	query      scheduler.Query
	exclude    []state.NodeID
	overloaded []state.NodeID
}

// coveyEntry is an entry node's scheduler and its position in each function's gossip
// log. Gossip is delivered lazily, just before a placement, which does not affect the
// result.
type coveyEntry struct {
	sched *scheduler.Scheduler
	heard []int32
}

func newCovey(s *Sim) (policy, error) {
	epoch := time.Now().Add(24 * time.Hour) // long after the schedulers' own, so that their creation's timing has no effect
	p := &covey{epoch: epoch, index: map[state.NodeID]int32{}, entries: make([]*coveyEntry, len(s.nodes))}
	for i := range s.nodes {
		id := state.NodeID(fmt.Sprintf("node-%05d", i))
		p.index[id] = int32(i)
		p.members = append(p.members, scheduler.Node{Usable: true, Member: &state.Member{
			ID: id, OS: "linux", Arch: "amd64", CPUs: s.cfg.CPUs, Runtimes: []string{"go"}, SandboxLevel: 1,
		}})
	}
	for i := range s.functions {
		key := state.VersionKey{App: "default", Function: state.FunctionName(fmt.Sprintf("f%d", i)), Number: 1}
		p.versions = append(p.versions, &state.Version{Key: key, Hash: key.Hash(), Config: &clusterpb.VersionConfig{
			Runtime: "go", Concurrency: uint32(s.functions[i].Concurrency),
			Artifacts: []*clusterpb.Artifact{{Os: "linux", Arch: "amd64"}},
		}})
	}
	rings := new(scheduler.Rings)
	for _, e := range s.entries {
		cfg := scheduler.DefaultConfig()
		cfg.Self = p.members[e].Member.ID
		cfg.Rings = rings
		cfg.Seed = s.random.next() | 1
		sched, err := scheduler.New(cfg)
		if err != nil {
			return nil, err
		}
		sched.SetNodes(p.members)
		p.entries[e] = &coveyEntry{sched: sched, heard: make([]int32, len(s.functions))}
	}
	return p, nil
}

func (p *covey) time(now int64) time.Time { return p.epoch.Add(time.Duration(now)) }

// deliverGossip applies the announcements for a function that have arrived by now.
func (p *covey) deliverGossip(s *Sim, entry, fn int32) {
	e := p.entries[entry]
	log := s.gossip.warm[fn]
	for int(e.heard[fn]) < len(log) && log[e.heard[fn]].at+s.gossip.offset[entry] <= s.now {
		w := log[e.heard[fn]]
		e.heard[fn]++
		if w.node != entry {
			e.sched.SetWarm(p.members[w.node].Member.ID, p.versions[fn].Hash, w.warm)
		}
	}
}

func (p *covey) place(s *Sim, c *call) int32 {
	p.deliverGossip(s, c.entry, c.fn)
	p.exclude = p.exclude[:0]
	p.overloaded = p.overloaded[:0]
	hops := 0
	for i, n := range c.tried[:c.sends] {
		if c.soft&(1<<i) != 0 {
			p.overloaded = append(p.overloaded, p.members[n].Member.ID)
			continue
		}
		p.exclude = append(p.exclude, p.members[n].Member.ID)
		if n != c.entry {
			hops++
		}
	}
	e := p.entries[c.entry]
	p.query = scheduler.Query{
		Version: p.versions[c.fn], Local: s.peek(&s.nodes[c.entry], c.fn),
		Hops: hops, Exclude: p.exclude, Overloaded: p.overloaded, Shed: c.shed, Now: p.time(s.now),
	}
	d, err := e.sched.Place(&p.query)
	if err != nil {
		return nowhere
	}
	if d.Prestart != "" {
		p.prestart(s, c, &s.nodes[p.index[d.Prestart]])
	}
	e.sched.Sent(d)
	c.decision = d
	c.force = d.Force
	return p.index[d.Node]
}

// prestart asks a node for an instance. The call waits for the reply, as in node/invoke.
func (p *covey) prestart(s *Sim, c *call, n *node) {
	if n.id != c.entry {
		s.stats.count(s, &s.stats.messages, 2)
		c.delay = 2 * int64(s.cfg.Hop)
	}
	if n.up && scheduler.ShouldPrestart(s.peek(n, c.fn), s.cfg.CPUs) {
		s.start(s.pool(n, c.fn))
	}
}

func (p *covey) responded(s *Sim, c *call, refused bool) {
	e := p.entries[c.entry]
	if refused && c.overloaded {
		c.soft |= 1 << (c.sends - 1)
	}
	out := scheduler.Outcome{Load: &c.load, Refused: refused}
	if c.broken {
		out.Load = nil
		e.sched.SetLink(p.members[c.node].Member.ID, false)
	}
	e.sched.Done(c.decision, out, p.time(s.now))
}

// accepts applies scheduler.ShouldTake to forwarded calls.
func (p *covey) accepts(s *Sim, n *node, c *call) bool {
	return n.id == c.entry || scheduler.ShouldTake(s.peek(n, c.fn), s.cfg.CPUs, c.force)
}

func (p *covey) membership(_ *Sim, n int32, up bool) {
	p.members[n].Usable = up
	for _, e := range p.entries {
		if e != nil {
			e.sched.SetNodes(p.members)
			if up {
				e.sched.SetLink(p.members[n].Member.ID, true)
			}
		}
	}
}
