package window

import "time"

// maxNeighbors bounds the work for each lease. Queues that share a pool all wait alike, so a few are enough.
const maxNeighbors = 16

// Neighbors lets the windows of queues that may share a pool see how long each other's calls wait. A queue that begins
// while another keeps a line in that pool would otherwise take the wait for the duration of its own calls.
// The zero value is ready for use, and a nil one knows nothing. It is not safe for concurrent use.
type Neighbors struct {
	crowded map[*Window]struct{}
}

// note remembers a window that is large, or whose calls are slower than without a crowd.
func (n *Neighbors) note(w *Window) {
	if n == nil || len(n.crowded) >= maxNeighbors || !w.large && w.slowdown() == 1 {
		return
	}
	if n.crowded == nil {
		n.crowded = map[*Window]struct{}{}
	}
	n.crowded[w] = struct{}{}
}

// crowd returns the highest slowdown among the other windows, which is at least 1, and the longest that their calls wait.
// If those use other pools, w only begins more warily.
func (n *Neighbors) crowd(now time.Time, w *Window) (slowdown float64, wait time.Duration) {
	slowdown = 1
	if n == nil {
		return slowdown, 0
	}
	for other := range n.crowded {
		own := other.slowdown()
		if other.running == 0 && now.Sub(other.progress) > other.recent+maxSpan {
			delete(n.crowded, other)
		} else if other != w {
			slowdown = max(slowdown, min(own, leap))
			wait = max(wait, seconds(other.recent.Seconds()*(1-1/own)))
		}
	}
	return slowdown, wait
}

// anySlowed reports whether another window's calls are slower than without a crowd.
func (n *Neighbors) anySlowed(w *Window) bool {
	if n == nil {
		return false
	}
	for other := range n.crowded {
		if other != w && other.slowdown() > 1 {
			return true
		}
	}
	return false
}

// anyLarger reports whether another window runs more calls than size. It may then be what keeps w's calls waiting.
func (n *Neighbors) anyLarger(w *Window, size float64) bool {
	if n == nil {
		return false
	}
	for other := range n.crowded {
		if other != w && float64(other.running) > size {
			return true
		}
	}
	return false
}

// slowdown returns how many times as long as without a crowd the window's latest calls have taken, and at least 1.
func (w *Window) slowdown() float64 {
	if w.search.tolerated == 0 {
		return 1
	}
	return max(tolerance*(w.recent-slack).Seconds()/w.search.tolerated, 1)
}

// probeLarger makes the other windows probe that run more calls than size. Their own calls may never have been quicker.
func (n *Neighbors) probeLarger(now time.Time, w *Window, size float64) {
	for other := range n.crowded {
		if other != w && float64(other.running) > size && !other.probe.running() && now.After(other.probe.rest) {
			other.probe.due = now
		}
	}
}

// anyLarge reports whether another window runs more calls than there are CPUs.
func (n *Neighbors) anyLarge(w *Window) bool {
	if n == nil {
		return false
	}
	for other := range n.crowded {
		if other != w && other.large && other.running > 0 {
			return true
		}
	}
	return false
}
