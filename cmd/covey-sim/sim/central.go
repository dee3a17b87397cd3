package sim

// central is the ideal baseline: a single queue with perfect knowledge and free
// messages. It pays the same as other policies for starts, memory and CPU.
//
// It uses late binding. A call waits until a slot and a CPU are free anywhere in the
// cluster. No CPU is ever shared, so even a needless start does not slow down running
// calls.
type central struct {
	basePolicy
	// levels groups the nodes by job count. level and position locate each node in it.
	levels   [][]int32
	level    []int
	position []int
	fns      []centralFunction
	waiting  []int32 // functions with queued calls
	serving  bool
}

// centralFunction is one function's cluster-wide state.
type centralFunction struct {
	queue     callQueue
	free      []*pool // pools that had a free slot when added
	listed    map[*pool]bool
	instances int
	starting  int
	inFlight  int
	waits     bool // listed in central.waiting
	meanRun   int64
	lost      int64 // total queueing time since the last start
}

func newCentral(s *Sim) (policy, error) {
	p := &central{
		levels: make([][]int32, 1), level: make([]int, len(s.nodes)), position: make([]int, len(s.nodes)),
		fns: make([]centralFunction, len(s.functions)),
	}
	for i := range p.fns {
		p.fns[i].listed = map[*pool]bool{}
	}
	for i := range s.nodes {
		p.position[i] = i
		p.levels[0] = append(p.levels[0], int32(i))
	}
	return p, nil
}

// changed moves a node to the level for its job count.
func (p *central) changed(_ *Sim, n *node) {
	to := len(n.jobs)
	if !n.up {
		to = 1 << 12 // after all live nodes
	}
	from := p.level[n.id]
	if from == to {
		return
	}
	for len(p.levels) <= to {
		p.levels = append(p.levels, nil)
	}
	list, at := p.levels[from], p.position[n.id]
	last := list[len(list)-1]
	list[at] = last
	p.position[last] = at
	p.levels[from] = list[:len(list)-1]
	p.level[n.id], p.position[n.id] = to, len(p.levels[to])
	p.levels[to] = append(p.levels[to], n.id)
}

func idle(n *node) bool { return n.up && float64(len(n.jobs)) < n.cpus }

// warmest returns the free slot on the least loaded node.
func (p *central) warmest(f *centralFunction) *pool {
	var best *pool
	for i := 0; i < len(f.free); {
		q := f.free[i]
		if len(q.free) == 0 || !q.node.up {
			delete(f.listed, q)
			f.free[i] = f.free[len(f.free)-1]
			f.free = f.free[:len(f.free)-1]
			continue
		}
		if best == nil || len(q.node.jobs) < len(best.node.jobs) {
			if best = q; len(q.node.jobs) == 0 {
				break
			}
		}
		i++
	}
	return best
}

// coldest returns the least loaded node with a free CPU and enough memory for a start.
// It prefers free memory to evicting idle instances.
func (p *central) coldest(s *Sim, fn int32) *node {
	const sampleSize = 16 // nodes examined per level
	for _, list := range p.levels[:min(len(p.levels), s.cfg.CPUs)] {
		var idle *node
		offset := s.random.below(max(len(list), 1))
		for i := range min(len(list), sampleSize) {
			n := &s.nodes[list[(offset+i)%len(list)]]
			if n.memory+s.expected(n, fn) <= n.budget {
				return n
			}
			if idle == nil {
				if _, in, _ := s.victim(n); in != nil {
					idle = n
				}
			}
		}
		if idle != nil {
			return idle
		}
	}
	return nil
}

func (p *central) place(s *Sim, c *call) int32 {
	f := &p.fns[c.fn]
	if f.queue.len() == 0 {
		if q := p.warmest(f); q != nil && idle(q.node) {
			f.inFlight++
			return q.node.id
		}
	}
	c.queued = s.now
	f.queue.push(c)
	if !f.waits {
		f.waits = true
		p.waiting = append(p.waiting, c.fn)
	}
	if p.shouldStart(s, c.fn) {
		if n := p.coldest(s, c.fn); n != nil {
			p.start(s, n, c.fn)
		}
	}
	return held
}

// shouldStart reports whether past and expected queueing exceeds the cost of another start, as in
// the ski rental problem.
func (p *central) shouldStart(s *Sim, fn int32) bool {
	f, g := &p.fns[fn], &s.functions[fn]
	n, slots := int64(f.queue.len()-f.starting*g.Concurrency), int64(f.instances*g.Concurrency)
	if n <= 0 || slots == 0 || f.meanRun == 0 {
		return n > 0
	}
	waits := n*f.meanRun/2 + f.meanRun*n*(n-1)/2/slots
	return f.lost+waits > int64(g.Cold)*int64(1+f.starting)
}

func (p *central) start(s *Sim, n *node, fn int32) bool {
	if !s.start(s.pool(n, fn)) {
		return false
	}
	p.fns[fn].starting++
	return true
}

// fill assigns a node's free CPUs to queued calls. It prefers the shortest call with a
// free slot there, and otherwise starts the most needed instance.
func (p *central) fill(s *Sim, n *node) {
	if p.serving {
		return
	}
	p.serving = true
	defer func() { p.serving = false }()
	for idle(n) {
		var run *pool
		start, bestGain := int32(-1), 0.0
		for i := 0; i < len(p.waiting); i++ {
			fn := p.waiting[i]
			f := &p.fns[fn]
			if f.queue.len() == 0 {
				f.waits = false
				p.waiting[i] = p.waiting[len(p.waiting)-1]
				p.waiting = p.waiting[:len(p.waiting)-1]
				i--
				continue
			}
			if q := n.pools[fn]; q != nil && len(q.free) > 0 && (run == nil || f.meanRun < p.fns[run.fn].meanRun) {
				run = q
			}
			if run == nil {
				gain := float64(f.queue.len()-f.starting*s.functions[fn].Concurrency) / float64(s.functions[fn].Cold)
				if gain > bestGain && p.shouldStart(s, fn) {
					start, bestGain = fn, gain
				}
			}
		}
		switch {
		case run != nil:
			p.begin(s, run, 0)
		case start < 0 || !p.start(s, n, start):
			return
		}
	}
}

// begin gives a slot to the longest waiting call.
func (p *central) begin(s *Sim, q *pool, cold int64) {
	f := &p.fns[q.fn]
	c := f.queue.pop()
	f.inFlight++
	f.lost += s.now - c.queued
	c.node, c.sends, c.coldCost, c.broken = q.node.id, 1, cold, false
	s.run(q, q.choose(), c, cold > 0)
}

// freed records the free slot and uses it if a call is queued.
func (p *central) freed(s *Sim, q *pool, cold int64) {
	f := &p.fns[q.fn]
	if cold > 0 {
		for len(q.free) > 0 && f.queue.len() > 0 && idle(q.node) {
			p.begin(s, q, cold)
		}
	}
	if len(q.free) > 0 && !f.listed[q] {
		f.listed[q] = true
		f.free = append(f.free, q)
	}
	p.fill(s, q.node)
}

func (p *central) paused(s *Sim, n *node) { p.fill(s, n) }

func (p *central) ready(_ *Sim, q *pool) {
	f := &p.fns[q.fn]
	f.starting--
	f.instances++
	f.lost = 0
}

func (p *central) ended(_ *Sim, q *pool) { p.fns[q.fn].instances-- }

func (p *central) failed(_ *Sim, q *pool) {
	f := &p.fns[q.fn]
	f.instances -= len(q.all)
	f.starting -= q.starting
}

func (p *central) responded(_ *Sim, c *call, refused bool) {
	f := &p.fns[c.fn]
	f.inFlight--
	if !refused {
		f.meanRun = average(f.meanRun, c.took)
	}
}
