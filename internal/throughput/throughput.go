// Package throughput remembers how quickly transfers with some nodes have moved, and chooses the node for the next one.
// It only measures transfers that happen anyway.
package throughput

import (
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// samplePeriod is how often a transfer shows its rate.
	samplePeriod = 400 * time.Millisecond
	// minSample is how many bytes a shorter transfer needs for that.
	minSample = 512 << 10
	// believedFor is how long a rate counts. A slow node then gets another try.
	believedFor = 30 * time.Second
	// slowFactor is how much quicker another node must be for a transfer to shun one. Shared links vary by less.
	slowFactor = 3
	// decay limits how far one sample lowers a rate, because a quick link is often busy for a moment.
	decay = 0.75
	// worthLeaving is how long the rest of a transfer must take for another node to be worth the bytes in flight.
	worthLeaving = 2 * time.Second
)

// Table holds the rates of some nodes. The zero value is ready, and safe for concurrent use.
type Table struct {
	mu     sync.Mutex
	byNode map[string]*link
}

type link struct {
	// rate is in bytes per second, for all transfers with the node together. It was measured at measured.
	rate     float64
	measured time.Time
	// transfers counts those in progress.
	transfers int
}

// rateLocked returns a node's rate. One that is unknown counts as unlimited, so that it gets a try.
func (t *Table) rateLocked(node string, now time.Time) float64 {
	if l := t.byNode[node]; l != nil && now.Sub(l.measured) < believedFor {
		return l.rate
	}
	return math.Inf(1)
}

// Choose returns the index of the node for a new transfer, or 0 if there is none. Of those that are not far
// slower than the best, it takes the one with the fewest transfers. Chance decides among equals,
// or machines that start together would all choose the same.
func (t *Table) Choose(nodes []string, now time.Time) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	best := 1.0 // which shuns a node that has stalled, even if the others are unknown
	for _, node := range nodes {
		if rate := t.rateLocked(node, now); !math.IsInf(rate, 1) {
			best = max(best, rate)
		}
	}
	chosen := 0
	fewest := math.MaxInt
	for _, i := range rand.Perm(len(nodes)) {
		transfers := 0
		if l := t.byNode[nodes[i]]; l != nil {
			transfers = l.transfers
		}
		if slowFactor*t.rateLocked(nodes[i], now) >= best && transfers < fewest {
			chosen = i
			fewest = transfers
		}
	}
	return chosen
}

// Outruns reports whether node a is far quicker than b. If known is false, a has yet to show its rate, and may be.
func (t *Table) Outruns(a, b string, now time.Time) (outruns, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate := t.rateLocked(a, now)
	return rate > slowFactor*t.rateLocked(b, now), !math.IsInf(rate, 1)
}

// Begin returns the meter for a new transfer. The caller must end it.
func (t *Table) Begin(node string, now time.Time) *Meter {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.linkLocked(node, now)
	l.transfers++
	return &Meter{table: t, link: l, since: now}
}

// Stalled records that a transfer with a node has stood still.
func (t *Table) Stalled(node string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.linkLocked(node, now)
	l.rate = 0
	l.measured = now
}

// linkLocked returns a node's entry. Adding one removes those that are out of date.
func (t *Table) linkLocked(node string, now time.Time) *link {
	if t.byNode == nil {
		t.byNode = map[string]*link{}
	}
	if t.byNode[node] == nil {
		maps.DeleteFunc(t.byNode, func(_ string, l *link) bool { return l.transfers == 0 && now.Sub(l.measured) > believedFor })
		t.byNode[node] = new(link)
	}
	return t.byNode[node]
}

// Meter measures one transfer. It is not safe for concurrent use.
type Meter struct {
	table *Table
	link  *link
	// bytes have moved since since, for which the caller has waited so long.
	since   time.Time
	bytes   int64
	waited  time.Duration
	samples int
}

// Add counts n bytes, for which the caller has waited since began. It reports whether it has just
// measured a rate at which the left bytes take so long that a quicker node would be worth a change.
func (m *Meter) Add(n, left int64, began, now time.Time) (lengthy bool) {
	m.bytes += n
	m.waited += now.Sub(began)
	if now.Sub(m.since) < samplePeriod {
		return false
	}
	rate, measured := m.sample(now)
	settled := m.samples > 1 // the first includes TCP's slow start
	return measured && settled && float64(left) >= rate*worthLeaving.Seconds()
}

func (m *Meter) sample(now time.Time) (rate float64, measured bool) {
	took := max(now.Sub(m.since), time.Microsecond)
	rate = float64(m.bytes) / took.Seconds()
	measured = m.waited > took/2 // otherwise the caller was the limit, and the link can do at least that much
	m.samples++
	m.since = now
	m.bytes = 0
	m.waited = 0
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	all := rate * float64(m.link.transfers)
	believed := now.Sub(m.link.measured) < believedFor
	if measured || believed && all > m.link.rate {
		if believed {
			all = max(all, decay*m.link.rate)
		}
		m.link.rate = all
		m.link.measured = now
	}
	return rate, measured
}

// End ends the transfer.
func (m *Meter) End(now time.Time) {
	if m.bytes >= minSample {
		m.sample(now)
	}
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	m.link.transfers--
}
