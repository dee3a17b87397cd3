package scheduler

import (
	"math"
	"slices"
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
	// A node is ejected after at least minStreak failures in a row, and only if the version's
	// usual failure rate makes the streak less likely than streakChance.
	minStreak, streakChance = 3, 1e-4
	// failureWindow is about how many calls the usual failure rate covers.
	failureWindow = 256
	// maxProvisional limits the nodes that are ejected before another has succeeded. Each
	// can cost a cold start.
	maxProvisional = 2
	// The interval between probes doubles from minProbeInterval to maxProbeInterval. The
	// pause after a version has failed everywhere does the same.
	minProbeInterval, maxProbeInterval = time.Second, 30 * time.Second
	// probeEvery is the least number of calls per probe. Otherwise every call of a rarely
	// called function would be one.
	probeEvery = 12
	// outlierFor is how long Outliers lists a node after its last failed probe.
	outlierFor = 5 * time.Minute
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
			for _, n := range f.outliers.nodes {
				if n.recent(at) && int(n.index) < len(nodes) {
					all = append(all, Outlier{f.version.Key, nodes[n.index].id, n.ejected})
				}
			}
			f.mu.Unlock()
		}
		sh.mu.RUnlock()
	}
	return all
}

// outliers finds the nodes on which one version fails. Such a node answers quickly and looks
// idle, so placement by load alone would favor it. The function's mutex guards all fields.
type outliers struct {
	// nodes lists those that are failing or did so recently. It is usually empty.
	nodes   []failing
	ejected int
	// successes counts all successful calls. A node's own success ends its streak, so an
	// increase during a streak shows that the version works elsewhere.
	successes uint64
	// failures and calls give the usual failure rate. Outages do not count.
	failures, calls float64
	// After the version has failed everywhere, no node is ejected until pauseEnd or a success.
	pause    time.Duration
	pauseEnd int64
	// unprobed counts the calls since the last ejection or probe.
	unprobed int
}

// failing is one node's record of failures.
type failing struct {
	index   int32
	streak  int
	ejected bool
	// successes is outliers.successes at the start of the streak, the ejection or the last
	// failed probe.
	successes uint64
	interval  time.Duration
	probeAt   int64
	// confirmedAt is when a probe last failed while another node succeeded, if confirmed is set.
	confirmed   bool
	confirmedAt int64
}

func (n *failing) recent(now int64) bool { return n.confirmed && now-n.confirmedAt < int64(outlierFor) }

// find returns a node's record or nil. It is valid until the list changes.
func (o *outliers) find(index int32) *failing {
	for i := range o.nodes {
		if o.nodes[i].index == index {
			return &o.nodes[i]
		}
	}
	return nil
}

func (o *outliers) isEjected(index int32) bool {
	if o.ejected == 0 {
		return false
	}
	n := o.find(index)
	return n != nil && n.ejected
}

// forget drops a node's record.
func (o *outliers) forget(index int32) {
	if o.isEjected(index) {
		o.ejected--
	}
	o.nodes = slices.DeleteFunc(o.nodes, func(n failing) bool { return n.index == index })
}

// threshold returns the streak that ejects a node.
func (o *outliers) threshold() int {
	return max(minStreak, int(math.Ceil(math.Log(streakChance)/math.Log(o.failures/(o.calls+1)))))
}

// succeeded records a successful call, which restores an ejected node if it was a probe.
func (o *outliers) succeeded(d *Decision, now int64) {
	failures := 0
	if n := o.find(d.index); n != nil {
		if n.ejected && !d.probe {
			return // the call began before the ejection
		}
		if n.ejected {
			o.ejected--
		}
		if !n.confirmed {
			failures = min(n.streak, o.threshold())
		}
		n.ejected = false
		n.streak = 0
		o.nodes = slices.DeleteFunc(o.nodes, func(n failing) bool { return n.streak == 0 && !n.recent(now) })
	}
	o.successes++
	o.pause = 0
	o.calls = o.calls + float64(failures+1)
	o.failures = o.failures + float64(failures)
	if o.calls > 2*failureWindow {
		o.failures = o.failures / 2
		o.calls = o.calls / 2
	}
}

// failedLocked records a failed call, and ejects its node if that is an outlier.
func (f *function) failedLocked(d *Decision, now int64) {
	o := &f.outliers
	n := o.find(d.index)
	if n == nil {
		o.nodes = append(o.nodes, failing{index: d.index})
		n = &o.nodes[len(o.nodes)-1]
	}
	if n.streak == 0 {
		n.successes = o.successes
	}
	n.streak++
	worksElsewhere := o.successes > n.successes
	switch {
	case n.ejected:
		if d.probe && worksElsewhere {
			n.confirmed = true
			n.confirmedAt = now
			n.successes = o.successes
		}
	case n.streak < o.threshold(), o.pause > 0 && now < o.pauseEnd:
	case f.hasRunnersLocked(2*(o.ejected+1)) && (worksElsewhere || o.provisional() < maxProvisional):
		// The node may have had all the calls. Ejecting it shows whether others do better.
		n.ejected = true
		n.successes = o.successes
		n.interval = minProbeInterval
		n.probeAt = now + int64(minProbeInterval)
		o.ejected++
		o.unprobed = 0
	case worksElsewhere:
		n.streak = 0 // half of the nodes are ejected; the next streak needs new evidence
	default: // the version fails everywhere
		o.nodes = o.nodes[:0]
		o.ejected = 0
		o.pause = min(max(2*o.pause, minProbeInterval), maxProbeInterval)
		o.pauseEnd = now + int64(o.pause)
	}
}

// provisional counts the ejected nodes since whose last failure no call has succeeded.
func (o *outliers) provisional() (count int) {
	for _, n := range o.nodes {
		if n.ejected && n.successes == o.successes {
			count++
		}
	}
	return count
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
	if err != nil && p.f.outliers.ejected > 0 {
		p.skipEjected = false
		d, err = p.decide()
		d.probe = p.f.outliers.isEjected(d.index)
	}
	return d, err
}

// shuns reports whether the call should not go to a node.
func (p *placement) shuns(n *node) bool {
	return p.skipEjected && (n.id == p.avoid || p.f.outliers.isEjected(n.index))
}

// probe sends the call to an ejected node that is due for one. A retry is never a probe,
// and a call with an affinity key probes only its own node.
func (p *placement) probe() (Decision, bool) {
	o := &p.f.outliers
	self := p.s.self
	if p.q.Avoid != "" || len(p.q.Exclude)+len(p.q.Overloaded) > 0 {
		return Decision{}, false
	}
	o.unprobed++
	if o.unprobed < probeEvery {
		return Decision{}, false
	}
	here := p.here()
	var due *failing
	for i := range o.nodes {
		n := &o.nodes[i]
		later := due != nil && due.probeAt <= n.probeAt
		if !n.ejected || p.now < n.probeAt || later {
			continue
		}
		if p.keyed() {
			if home, ok := p.home(here); ok && home == n.index {
				due = n
			}
		} else if p.canForward(n.index) || here && n.index == self.index {
			due = n
		}
	}
	if due == nil {
		return Decision{}, false
	}
	due.interval = min(2*due.interval, maxProbeInterval)
	due.probeAt = p.now + int64(due.interval)
	o.unprobed = 0
	d := p.to(due.index, ReasonProbe)
	d.Force = true
	d.probe = true
	return d, true
}
