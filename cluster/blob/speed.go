package blob

import (
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// samplePeriod is how often a download shows its speed.
	samplePeriod = 400 * time.Millisecond
	// minSample is how many bytes a shorter download needs for that.
	minSample = 512 << 10
	// speedFor is how long a speed is believed. A slow node then gets another try.
	speedFor = 30 * time.Second
	// slowFactor is how much quicker another node must be for a download to shun one. Shared links vary by less.
	slowFactor = 3
	// worthLeaving is how long the rest of a download must take for another node to be worth the bytes in flight.
	worthLeaving = 2 * time.Second
)

// speeds remembers how quickly other nodes have sent blobs to this one. The zero value is ready, and safe for concurrent use.
type speeds struct {
	mu     sync.Mutex
	byNode map[string]*speed
}

type speed struct {
	// rate is in bytes per second, for all downloads from the node together. It was measured at measured.
	rate     float64
	measured time.Time
	// downloads counts those in progress.
	downloads int
}

// rateLocked returns a node's rate. One that is unknown counts as unlimited, so that it gets a try.
func (s *speeds) rateLocked(node string, now time.Time) float64 {
	if sp := s.byNode[node]; sp != nil && now.Sub(sp.measured) < speedFor {
		return sp.rate
	}
	return math.Inf(1)
}

// quickest returns the index of the node for a new download, or -1 if there is none. Of those that are not far
// slower than the best, it takes the one with the fewest downloads. Chance decides among equals,
// or nodes that start together would all fetch their code from its first owner.
func (s *speeds) quickest(nodes []string, now time.Time) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	best := 0.0
	for _, node := range nodes {
		if rate := s.rateLocked(node, now); !math.IsInf(rate, 1) {
			best = max(best, rate)
		}
	}
	chosen := -1
	var load speed
	for _, i := range rand.Perm(len(nodes)) {
		var own speed
		if sp := s.byNode[nodes[i]]; sp != nil {
			own = *sp
		}
		if slowFactor*s.rateLocked(nodes[i], now) >= best && (chosen < 0 || own.downloads < load.downloads) {
			chosen = i
			load = own
		}
	}
	return chosen
}

// outruns reports whether node a is far quicker than b, or has yet to show its speed.
func (s *speeds) outruns(a, b string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rateLocked(a, now) > slowFactor*s.rateLocked(b, now)
}

// begin returns the meter for a new download. The caller must end it.
func (s *speeds) begin(node string, now time.Time) *meter {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode == nil {
		s.byNode = map[string]*speed{}
	}
	if s.byNode[node] == nil {
		maps.DeleteFunc(s.byNode, func(_ string, sp *speed) bool { return sp.downloads == 0 && now.Sub(sp.measured) > speedFor })
		s.byNode[node] = new(speed)
	}
	s.byNode[node].downloads++
	return &meter{speeds: s, speed: s.byNode[node], since: now}
}

// meter measures one download.
type meter struct {
	speeds *speeds
	speed  *speed
	// bytes have arrived since since, for which the reader has waited so long.
	since   time.Time
	bytes   int
	waited  time.Duration
	samples int
}

// add counts a read. After each samplePeriod in which the link was the limit, it returns the download's rate.
func (m *meter) add(n int, began, now time.Time) (rate float64, measured bool) {
	m.bytes += n
	m.waited += now.Sub(began)
	if now.Sub(m.since) < samplePeriod {
		return 0, false
	}
	return m.sample(now)
}

func (m *meter) sample(now time.Time) (rate float64, measured bool) {
	took := max(now.Sub(m.since), time.Microsecond)
	rate = float64(m.bytes) / took.Seconds()
	measured = m.waited > took/2 // otherwise the reader was the limit, and the link can do at least that much
	m.samples++
	m.since = now
	m.bytes = 0
	m.waited = 0
	m.speeds.mu.Lock()
	defer m.speeds.mu.Unlock()
	if all := rate * float64(m.speed.downloads); measured || all > m.speed.rate && now.Sub(m.speed.measured) < speedFor {
		m.speed.rate = all
		m.speed.measured = now
	}
	return rate, measured
}

func (m *meter) end(now time.Time) {
	if m.bytes >= minSample {
		m.sample(now)
	}
	m.speeds.mu.Lock()
	defer m.speeds.mu.Unlock()
	m.speed.downloads--
}
