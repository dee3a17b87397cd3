package scheduler

import (
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// Health is what one call says about the node that it was sent to.
type Health uint8

const (
	// Inconclusive covers cancellations and refusals for overload.
	Inconclusive Health = iota
	// Succeeded means that the function responded normally.
	Succeeded
	// Failed means that the function failed, timed out, was lost or could not start.
	Failed
)

const (
	// maxProvisional limits the nodes that are ejected before another has succeeded. Each
	// can cost a cold start.
	maxProvisional = 2
	// probeEvery is the least number of calls per probe. Otherwise every call of a rarely
	// called function would be one.
	probeEvery = 12
)

// Outlier is a node that failed a probe of a version while another node succeeded.
type Outlier struct {
	Version state.VersionKey
	Node    state.NodeID
	// Ejected is false once the node has recovered.
	Ejected bool
}

// Outliers returns the outliers of the last five minutes, in no particular order.
func (s *Scheduler) Outliers(now time.Time) (all []Outlier) {
	nodes := s.registry.snapshot()
	at := s.nanos(now)
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.RLock()
		for _, f := range sh.functions {
			f.mu.Lock()
			for index, ejected := range f.outliers.Confirmed(at) {
				if int(index) < len(nodes) {
					all = append(all, Outlier{f.version.Key, nodes[index].id, ejected})
				}
			}
			f.mu.Unlock()
		}
		sh.mu.RUnlock()
	}
	return all
}

// failedLocked records a failed call, and ejects its node if that is an outlier. Half of the nodes always remain.
func (f *function) failedLocked(d *Decision, now int64) {
	o := &f.outliers
	dispensable := func(worksElsewhere bool) bool {
		return f.hasRunnersLocked(2*(o.Ejections()+1)) && (worksElsewhere || o.Provisional() < maxProvisional)
	}
	if o.Failed(d.index, d.probe, now, dispensable) {
		f.unprobed = 0
	}
}

// hasRunnersLocked reports whether at least want live nodes may run the version.
func (f *function) hasRunnersLocked(want int) bool {
	for _, n := range f.table.nodes {
		if f.allowed.has(n.index) && n.routable() {
			want--
			if want == 0 {
				return true
			}
		}
	}
	return false
}

// decideAround is decide for a call with nodes to avoid. It uses them only for probes, or
// if no other node can run the call.
func (p *placement) decideAround() (Decision, error) {
	if d, ok := p.probe(); ok {
		return d, nil
	}
	p.avoid = p.q.Avoid
	p.skipEjected = true
	d, err := p.decide()
	if p.q.Saturated {
		return d, err
	}
	if err != nil && p.avoid != "" {
		p.avoid = ""
		d, err = p.decide()
	}
	if err != nil && p.f.outliers.Ejections() > 0 {
		p.skipEjected = false
		d, err = p.decide()
		d.probe = p.f.outliers.Ejected(d.index)
	}
	return d, err
}

// shuns reports whether the call should not go to a node.
func (p *placement) shuns(n *node) bool {
	return p.skipEjected && (n.id == p.avoid || p.f.outliers.Ejected(n.index))
}

// probe sends the call to an ejected node that is due for one. A retry is never a probe,
// and a call with an affinity key probes only its own node.
func (p *placement) probe() (Decision, bool) {
	if p.q.Avoid != "" || len(p.q.Exclude)+len(p.q.Overloaded) > 0 {
		return Decision{}, false
	}
	p.f.unprobed++
	if p.f.unprobed < probeEvery {
		return Decision{}, false
	}
	here := p.here()
	due := int32(-1)
	earliest := p.now + 1
	for index, at := range p.f.outliers.Probes() {
		if at < earliest && p.mayProbe(index, here) {
			due = index
			earliest = at
		}
	}
	if due < 0 {
		return Decision{}, false
	}
	p.f.outliers.Probed(due, p.now)
	p.f.unprobed = 0
	d := p.to(due, ReasonProbe)
	d.Force = true
	d.probe = true
	return d, true
}

// mayProbe reports whether the call could go to a node, were that not ejected.
func (p *placement) mayProbe(index int32, here bool) bool {
	if p.keyed() {
		home, ok := p.home(here)
		return ok && home == index
	}
	return p.canForward(index) || here && index == p.s.self.index
}
