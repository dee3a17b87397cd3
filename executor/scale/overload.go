package scale

import (
	"math"
	"time"
)

const (
	// lasting is how many periods in a row make overload. Random arrivals exceed their mean by a standard
	// deviation in one period of six, and so in three at a time about once in four minutes.
	lasting = 3
	// awaitingStarts is how many calls may pile up while instances start, even if they seem too many for the CPUs.
	// The first calls of an instance cost far more than the later ones. It is 200 calls a second for warmUpTime.
	awaitingStarts = 500
	// late is the wait from which a call is unlikely to be answered within a second, the limit of a user's
	// flow of thought (Nielsen, "Usability Engineering", 1993).
	late = period - Target
)

// overload compares the arrivals of clients' calls with their departures from the queue, once in each period.
// Like CoDel (RFC 8289), it leaves a burst alone, and keeps a lasting queue near Target. A standing queue is
// not enough: a batch drains by itself, and callers who wait for their answers slow down by themselves.
//
// The zero value has seen no queue.
type overload struct {
	// The current period. Refused calls count as arrivals, and those whose callers give up never begin.
	since          time.Time
	arrived, begun int

	// growing counts the periods with more arrivals, less those with just as many, since the queue was empty.
	// behind counts those in a row that no start explains.
	growing, behind int
	limit           int // of the queue, or 0 unless the version is overloaded
	// newestFirst is set while newer calls should pass late ones. Behind those, they would all be late too.
	newestFirst bool
}

// room returns how many calls of clients may wait.
func (o *overload) room() int {
	if o.limit == 0 {
		return math.MaxInt
	}
	return o.limit
}

// observe ends the period if that is due.
func (o *overload) observe(now time.Time, s sample) {
	elapsed := now.Sub(o.since)
	if elapsed < max(period, s.call) {
		return
	}
	excess := o.arrived - o.begun
	next := overload{since: now, growing: o.growing}
	// Until a call has finished and the starts have ended, nothing shows what the version can do.
	scaling := s.catchingUp() || s.starting > 0 && s.queued < awaitingStarts
	proven := s.call > 0 && (!scaling || o.limit > 0)
	switch {
	case float64(excess) > math.Sqrt(float64(o.begun+1)):
		next.growing = min(o.growing+1, 2*lasting)
		if proven {
			next.behind = o.behind + 1
		}
	case excess == 0: // as with a fixed number of callers
		next.growing = max(o.growing-1, 0)
	}
	if next.behind >= lasting {
		next.limit = max(int(Target*time.Duration(o.begun)/elapsed), 1)
	}
	// A batch, or a fixed number of callers, is served in order. The late calls might never get their turn otherwise.
	next.newestFirst = excess > 1 || next.growing >= lasting
	*o = next
}
