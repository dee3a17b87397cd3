package sim

// central is the reference: one queue, served in order by the first free CPU of the cluster. Its messages
// are free, and each call finds a warm instance of its own.
type central struct {
	basePolicy
	queue  callQueue
	idle   []*node // that had a free CPU when they were added
	listed []bool  // by node
}

func newCentral(s *Sim) (policy, error) {
	p := &central{listed: make([]bool, len(s.nodes))}
	for i := range s.nodes {
		p.changed(s, &s.nodes[i])
	}
	for i := range s.functions {
		s.functions[i].Concurrency = 1
	}
	return p, nil
}

func idle(n *node) bool { return n.up && float64(len(n.jobs)) < n.cpus }

func (p *central) place(_ *Sim, c *call) int32 {
	for len(p.idle) > 0 {
		n := p.idle[len(p.idle)-1]
		if idle(n) {
			return n.id
		}
		p.idle = p.idle[:len(p.idle)-1]
		p.listed[n.id] = false
	}
	p.queue.push(c)
	return held
}

func (p *central) changed(s *Sim, n *node) {
	for idle(n) && p.queue.len() > 0 {
		s.send(p.queue.pop(), n.id)
	}
	if idle(n) && !p.listed[n.id] {
		p.listed[n.id] = true
		p.idle = append(p.idle, n)
	}
}
