package window

import "time"

// A full pool still ends calls. So if none ends for half of the timeout, or for patience, the calls hang, and healthy events may wait
// behind them. The window then lends extra places, and takes each back when a call times out after a success.
const (
	// mostLent is how many places a window lends. They double about 30 times in a timeout, so a success stops them early.
	mostLent, doublings = 160, 30
	// lendFor is the number of timeouts after which it is more likely that the dependency is down. Each call then only
	// spends an attempt, so the window lends for one timeout whenever the duration of the outage has doubled.
	lendFor = 4
)

// hang tracks the time in which calls end only by timing out.
type hang struct {
	// since is when that time began, or zero. grown is when lent has last grown.
	since, grown time.Time
	lent         int
	// seen means that a call has timed out in that time. Until then, the calls may not even have begun on their nodes.
	seen bool
}

// timeouts returns the duration of the hang, in timeouts.
func (h *hang) timeouts(now time.Time, l Load) float64 {
	if h.since.IsZero() {
		return 0
	}
	return now.Sub(h.since).Seconds() / l.Timeout.Seconds()
}

// outage reports whether only one call for each CPU should run.
func (h *hang) outage(now time.Time, l Load) bool {
	n := int(h.timeouts(now, l))
	return h.seen && n >= lendFor && (n == lendFor || n&(n-1) != 0)
}

// grow lends further places if the limit is reached. usual is how long a call takes.
func (h *hang) grow(now time.Time, l Load, limit int, usual time.Duration) {
	wait := min(max(min(l.Timeout/2, patience), 4*usual), l.Timeout)
	if usual == 0 { // the calls may well need half of their timeout
		wait = 3 * l.Timeout / 4
	}
	if h.since.IsZero() || now.Sub(h.since) < wait || l.Running < limit+h.lent || now.Sub(h.grown) < l.Timeout/doublings {
		return
	}
	h.lent = min(2*l.Running-limit, mostLent)
	h.grown = now
}

// begin records that a call begins.
func (h *hang) begin(now time.Time, l Load) {
	if h.since.IsZero() || l.Running == 0 && !h.seen {
		h.since = now
	}
}

// end records that a call has ended. l still counts it.
func (h *hang) end(now time.Time, l Load, timedOut bool) {
	h.seen = timedOut
	switch {
	case !timedOut:
		h.since = now
		h.lent = min(h.lent, max(l.Running-1, 0)) // a call that has given up its place is not counted
	case h.since.After(h.grown):
		h.lent = max(h.lent-1, 0)
	}
}
