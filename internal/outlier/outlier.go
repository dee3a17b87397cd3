// Package outlier finds the nodes on which one version keeps failing. Such a node answers quickly and looks idle, so
// placement by load alone would favor it. See scheduler/DESIGN.md.
//
// The package has no clock, goroutines or locks. Times are nanoseconds since any fixed moment.
//
// An ejection is the decision of an entry node or the broker to avoid such a node. A probe is a call that tests
// whether it has recovered.
package outlier

import (
	"iter"
	"math"
	"slices"
	"time"
)

const (
	// MinStreak is the least number of failures in a row that eject a node. The version's
	// usual failure rate must also make the streak less likely than streakChance.
	MinStreak    = 3
	streakChance = 1e-4
	// failureWindow is about how many calls the usual failure rate covers.
	failureWindow = 256
	// The interval between probes doubles from minProbeInterval to maxProbeInterval. The
	// pause after a version has failed everywhere does the same.
	minProbeInterval, maxProbeInterval = time.Second, 30 * time.Second
	// ListedFor is how long [Detector.Confirmed] lists a node after its last failed probe.
	ListedFor = 5 * time.Minute
)

// Detector follows the outcomes of one version's calls, by node. The zero value has seen none.
type Detector[Node comparable] struct {
	// nodes lists those that are failing or did so recently. It is usually empty.
	nodes   []failing[Node]
	ejected int
	// successes counts all successful calls. A node's own success ends its streak, so an
	// increase during a streak shows that the version works elsewhere.
	successes uint64
	// failures and calls give the usual failure rate. Outages do not count.
	failures, calls float64
	// After the version has failed everywhere, no node is ejected until pauseEnd or a success.
	pause    time.Duration
	pauseEnd int64
}

// failing is one node's record of failures.
type failing[Node comparable] struct {
	node    Node
	streak  int
	ejected bool
	// successes is Detector.successes at the start of the streak, the ejection or the last
	// failed probe.
	successes uint64
	interval  time.Duration
	probeAt   int64
	// confirmedAt is when a probe last failed while another node succeeded, if confirmed is set.
	confirmed   bool
	confirmedAt int64
}

func (n *failing[Node]) recent(now int64) bool {
	return n.confirmed && now-n.confirmedAt < int64(ListedFor)
}

// Ejections returns the number of ejected nodes.
func (d *Detector[Node]) Ejections() int { return d.ejected }

// Ejected reports whether a node should get only probes.
func (d *Detector[Node]) Ejected(node Node) bool {
	if d.ejected == 0 {
		return false
	}
	n := d.find(node)
	return n != nil && n.ejected
}

// Provisional counts the ejected nodes since whose last failure no call has succeeded.
func (d *Detector[Node]) Provisional() (count int) {
	for _, n := range d.nodes {
		if n.ejected && n.successes == d.successes {
			count++
		}
	}
	return count
}

// Probes yields each ejected node with the time from which it is due for a probe.
func (d *Detector[Node]) Probes() iter.Seq2[Node, int64] {
	return func(yield func(Node, int64) bool) {
		for _, n := range d.nodes {
			if n.ejected && !yield(n.node, n.probeAt) {
				return
			}
		}
	}
}

// Confirmed yields the nodes that have lately failed a probe while another succeeded, and whether they are still ejected.
func (d *Detector[Node]) Confirmed(now int64) iter.Seq2[Node, bool] {
	return func(yield func(Node, bool) bool) {
		for _, n := range d.nodes {
			if n.recent(now) && !yield(n.node, n.ejected) {
				return
			}
		}
	}
}

// Probed records that an ejected node has got a probe, and postpones its next.
func (d *Detector[Node]) Probed(node Node, now int64) {
	if n := d.find(node); n != nil {
		n.interval = min(2*n.interval, maxProbeInterval)
		n.probeAt = now + int64(n.interval)
	}
}

// Forget drops a node's record.
func (d *Detector[Node]) Forget(node Node) {
	if d.Ejected(node) {
		d.ejected--
	}
	d.nodes = slices.DeleteFunc(d.nodes, func(n failing[Node]) bool { return n.node == node })
}

// Succeeded records a successful call, which restores an ejected node if it was a probe.
func (d *Detector[Node]) Succeeded(node Node, probe bool, now int64) {
	failures := 0
	if n := d.find(node); n != nil {
		if n.ejected && !probe {
			return // the call began before the ejection
		}
		if n.ejected {
			d.ejected--
		}
		if !n.confirmed {
			failures = min(n.streak, d.threshold())
		}
		n.ejected = false
		n.streak = 0
		d.nodes = slices.DeleteFunc(d.nodes, func(n failing[Node]) bool { return n.streak == 0 && !n.recent(now) })
	}
	d.successes++
	d.pause = 0
	d.calls += float64(failures + 1)
	d.failures += float64(failures)
	if d.calls > 2*failureWindow {
		d.failures /= 2
		d.calls /= 2
	}
}

// Failed records a failed call, and reports whether it has ejected the node. Before that, it asks dispensable whether
// the other nodes can take the calls. worksElsewhere says that one of them has succeeded during this node's streak.
func (d *Detector[Node]) Failed(node Node, probe bool, now int64, dispensable func(worksElsewhere bool) bool) (ejected bool) {
	n := d.find(node)
	if n == nil {
		d.nodes = append(d.nodes, failing[Node]{node: node})
		n = &d.nodes[len(d.nodes)-1]
	}
	if n.streak == 0 {
		n.successes = d.successes
	}
	n.streak++
	worksElsewhere := d.successes > n.successes
	switch {
	case n.ejected:
		if probe && worksElsewhere {
			n.confirmed = true
			n.confirmedAt = now
			n.successes = d.successes
		}
	case n.streak < d.threshold(), d.pause > 0 && now < d.pauseEnd:
	case dispensable(worksElsewhere):
		// The node may have had all the calls. Ejecting it shows whether others do better.
		n.ejected = true
		n.successes = d.successes
		n.interval = minProbeInterval
		n.probeAt = now + int64(minProbeInterval)
		d.ejected++
		return true
	case worksElsewhere:
		n.streak = 0 // the next streak needs new evidence
	default: // the version fails everywhere
		d.nodes = d.nodes[:0]
		d.ejected = 0
		d.pause = min(max(2*d.pause, minProbeInterval), maxProbeInterval)
		d.pauseEnd = now + int64(d.pause)
	}
	return false
}

// find returns a node's record or nil. It is valid until the list changes.
func (d *Detector[Node]) find(node Node) *failing[Node] {
	for i := range d.nodes {
		if d.nodes[i].node == node {
			return &d.nodes[i]
		}
	}
	return nil
}

// threshold returns the streak that ejects a node.
func (d *Detector[Node]) threshold() int {
	return max(MinStreak, int(math.Ceil(math.Log(streakChance)/math.Log(d.failures/(d.calls+1)))))
}
