package window

import (
	"math"
	"time"
)

// A base can be wrong. The inputs may have changed, or its calls waited in a line that another queue keeps in the same pool.
// A probe measures it anew. The window shrinks until the pool should have no line, and so do its neighbors whose calls are slow.
// If the calls are then quicker than expected, the pool may still be full, so it goes on halving. If they are no quicker at all,
// the inputs are to blame, and the window returns to its size with a higher base.
const (
	// depth is how busy a probe keeps the pool if the base is right.
	depth = 0.7
	// firstDepth replaces depth for a base that no probe has tested.
	firstDepth = 0.45
	// joinDepth is for a window with a tested base that only joins a probe. It is just enough to drain a line.
	joinDepth = 0.8
	// joinAbove is the slowdown above which a window joins a neighbor's probe. Quicker calls keep no line in a pool.
	joinAbove = 1.2
	// deepest is the least part of its size that a window keeps at first.
	deepest = 0.15
	// A window doubts its base once it has shrunk or grown by this factor without getting out of the crowd.
	doubtful = 2.5
	// Regular probes are a power of two of milliseconds apart, and at least probeEvery times a call's duration.
	// They begin at the same times of the clock in all windows, including those that cannot see each other.
	probeEvery = 56
)

// prober decides when a window probes. The zero value has seen no round.
type prober struct {
	// running is nil between probes.
	running *probe
	// tested means that a probe has measured the base. Until then, first is the size at which a round has.
	tested bool
	first  float64
	// largest is the largest size that the window has kept since the last probe, and calm the latest that has followed a round without a crowd.
	largest, calm float64
	// foundBottleneck means that calls were better during the last probe.
	foundBottleneck bool
	// due is when the next regular probe begins, or zero. ended is when the last probe ended.
	due, ended time.Time
}

// probe is one such experiment.
type probe struct {
	// own means that this window has begun it, and that the others in the pool take part. Only that may raise the base.
	own    bool
	shrank time.Time
	// before is the round before the probe, and known the base then. previous is the round before the window last shrank.
	before, previous result
	known            tally
	// drained is the size at which the pool has no line if that base is right.
	drained float64
	// measuring means that the neighbors should join it.
	measuring bool
}

// doubts takes the search's last round and the size that would follow, and reports whether a probe should begin instead.
func (p *prober) doubts(now time.Time, s *search, size float64, others news) bool {
	r := s.last
	if p.largest == 0 {
		p.first = r.peak
	}
	p.largest = max(p.largest, min(size, r.peak))
	if s.slowdown < steady {
		p.calm = size
	} else {
		p.schedule(now, r)
	}
	// A queue that begins while another keeps a line in the pool takes the wait for the duration of its own calls.
	if !p.tested && (size < r.peak || others.slowdown > crowded) {
		return true
	}
	if size > r.peak {
		return r.peak > doubtful*p.calm
	}
	return doubtful*size < p.largest
}

// schedule makes sure that a regular probe follows the round r.
func (p *prober) schedule(now time.Time, r result) {
	length := max(r.mean(), minSpan.Seconds())
	period := time.Duration(math.Exp2(math.Ceil(math.Log2(probeEvery*length*1000)))) * time.Millisecond
	if due := now.Add(period / 2).Truncate(period).Add(period); p.due.IsZero() || due.Before(p.due) {
		p.due = due
	}
}

func (p *prober) isDue(now time.Time) bool { return !p.due.IsZero() && !now.Before(p.due) }

// begin starts a probe after the search's last round, and returns its size.
func (p *prober) begin(now time.Time, s *search, own bool) float64 {
	r := s.last
	p.running = &probe{own: own, measuring: own, shrank: now, before: r, previous: r, known: s.base}
	if own {
		p.due = time.Time{}
	}
	c := r.against(s.base)
	if c.atLeast(0) < slow { // its first calls were no crowd by themselves
		p.first = 0
	}
	busy := depth
	if !p.tested {
		busy = firstDepth
	} else if !own {
		busy = joinDepth
	}
	stillGrowing := min(max(r.settled/r.mean()/c.refused.value, 1), slow)
	full := r.peak / c.atLeast(0) / stillGrowing
	p.running.drained = joinDepth * full
	return max(busy*full, deepest*r.peak)
}

// next takes the search's last round, which belongs to the running probe, and returns the next size.
func (p *prober) next(now time.Time, s *search) float64 {
	r, e := s.last, p.running
	quicker := e.previous.against(r.tally).atLeast(1) > 1.15
	baseTooHigh := compare(r.tally, e.known, 0).slower.atMost(1) < 0.95 || r.peak < p.first
	stillCrowded := r.against(e.known).atLeast(1) > crowded
	mayHaveLine := baseTooHigh || stillCrowded || r.peak > e.drained+0.5
	e.measuring = quicker && r.peak > 2 && mayHaveLine
	if !e.measuring {
		return p.conclude(now, s)
	}
	e.previous = r
	e.shrank = now
	return r.peak / 2
}

// conclude ends the probe, corrects the base, and returns the size to go on with.
func (p *prober) conclude(now time.Time, s *search) float64 {
	e, found := p.running, s.last.tally
	foundBottleneck := e.before.against(found).atLeast(1) > steady
	size := e.before.peak
	tested := true
	switch worse := s.last.against(s.base).atLeast(1); {
	case worse > 1 && e.own:
		s.base = found
		if !foundBottleneck {
			size = max(size, p.largest)
			tested = false // a queue that cannot be seen may have kept the pool full
		}
	case worse == 1 && compare(found, s.base, 0).slower.atMost(0.3) < 1:
		s.base = found
	case !e.own:
		s.base = improved(s.base, found, 2.5)
	}
	s.gain = 0
	if !foundBottleneck {
		s.gain = tolerance
		s.refused = false
		s.bottleneck = s.bottleneck && p.foundBottleneck // a window that fits its pool well gains little from one probe
	}
	size = max(size*min(s.room(e.before.against(s.base)), 1), s.last.peak)
	*p = prober{tested: tested, largest: size, calm: size, foundBottleneck: foundBottleneck, due: p.due, ended: now}
	return size
}
