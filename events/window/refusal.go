package window

import (
	"math"
	"time"
)

// A dependency that refuses calls makes none slower. Its sign is that a larger crowd fails more often.
const (
	// minFailures and minExcess are how many of a sample must fail, and by how much their share must exceed the usual one.
	minFailures, minExcess = 3, 0.1
	// A failed call keeps its place for as long as a call takes, within these bounds. The first applies while that is unknown.
	firstRest, longestRest = time.Second, 10 * time.Second
)

// refusals tracks failed calls.
type refusals struct {
	// usual is the share of calls that fail without a crowd.
	usual float64
	// first is the round that made the window shrink, until a later one has shown whether that helps.
	first result
	// rests holds until when each failed call keeps its place. One place would otherwise fail a whole backlog in seconds.
	rests []time.Time
}

// resting returns how many places failed calls keep. They keep none if no call runs, because then none was crowded out.
func (f *refusals) resting(now time.Time, running int) int {
	for len(f.rests) > 0 && (running == 0 || !f.rests[0].After(now)) {
		f.rests = f.rests[1:]
	}
	return len(f.rests)
}

// observe learns from a round. If it returns a size, crowded says whether too many calls caused the failures, or the inputs did.
func (f *refusals) observe(r result, atFloor bool) (size float64, crowded bool) {
	first := f.first
	share := r.failureShare()
	noise := 2 * math.Sqrt(f.usual*(1-f.usual)/(r.calls+r.failures))
	if r.failures < minFailures || share < f.usual+minExcess+noise {
		f.first = result{}
		f.usual -= max(f.usual-share, 0) * r.calls / (r.calls + 20) // a small sample says little
		return 0, false
	}
	if atFloor || r.peak <= 0.75*first.peak && share > 0.75*first.failureShare() { // the inputs fail
		*f = refusals{usual: share, rests: f.rests}
		return max(first.peak, r.peak), false
	}
	if first.peak == 0 {
		f.first = r
	}
	return math.Ceil(r.peak * (1 - share) / (1 - f.usual)), true
}
