package window

import (
	"math/bits"
	"time"
)

// Neighbors lets windows see what others do that may share a pool with them. Covey does not know which do. But calls that
// wait in one line take about equally long, so a window hears only from those whose calls take about as long as its own.
// Its cost does not depend on the number of windows.
//
// The zero value is ready for use, and a nil one knows nothing. It is not safe for concurrent use.
type Neighbors struct {
	// scales has an entry for each power of two of milliseconds.
	scales [65][signals]board
}

// news is what a window hears from its neighbors. The zero value means that there is none.
type news struct {
	// slowdown is how many times as bad as their base the calls of a neighbor are, if that is a sign of a crowd.
	slowdown float64
	// leaping means that a neighbor has more than doubled, and does not know the effect yet.
	leaping bool
	// probed is when a neighbor that still measures has shrunk for its probe.
	probed time.Time
}

// line reports whether a neighbor may be keeping calls waiting.
func (n news) line() bool { return n.slowdown > 0 || n.leaping }

// signal names a field of news.
type signal int

const (
	slowed signal = iota
	leaping
	probing
	signals
)

// board holds the two highest values of a signal, so that each window sees one that is not its own.
type board [2]notice

type notice struct {
	by    *Window
	value float64
	until time.Time
}

func (n *notice) valueAt(now time.Time) float64 {
	if n.by == nil || now.After(n.until) {
		return 0
	}
	return n.value
}

func (b *board) post(now time.Time, n notice) {
	at := &b[0]
	if b[1].by == n.by || b[0].by != n.by && b[1].valueAt(now) < b[0].valueAt(now) {
		at = &b[1]
	}
	if at.by == n.by || n.value >= at.valueAt(now) {
		*at = n
	}
}

func (b *board) read(now time.Time, reader *Window) (value float64) {
	for i := range b {
		if b[i].by != reader {
			value = max(value, b[i].valueAt(now))
		}
	}
	return value
}

func scale(seconds float64) int { return bits.Len64(uint64(max(seconds, 0) * 1000)) }

// hear returns the news from the neighbors whose calls take about so many seconds.
func (w *Window) hear(now time.Time, l Load, seconds float64) news {
	if l.Neighbors == nil {
		return news{}
	}
	boards := &l.Neighbors.scales[scale(seconds)]
	n := news{slowdown: boards[slowed].read(now, w), leaping: boards[leaping].read(now, w) > 0}
	if ms := boards[probing].read(now, w); ms > 0 {
		n.probed = time.UnixMilli(int64(ms))
	}
	return n
}

// tell renews the window's notices. They lapse by themselves, so a window that is idle or gone holds up no other.
func (w *Window) tell(now time.Time, l Load) {
	last, e := &w.search.last, w.prober.running
	if l.Neighbors == nil || last.n == 0 {
		return
	}
	// The neighbors' latest rounds may be from before the calls got slow, or from after they have got slower still.
	from, to := last.mean()/min(w.search.slowdown, 8)/2, 2*last.long()
	until := now.Add(time.Duration(last.long() * float64(time.Second))) // a small window may end no call for so long
	post := func(s signal, value float64) {
		for i, highest := scale(from), scale(to); i <= highest; i++ {
			l.Neighbors.scales[i][s].post(now, notice{w, value, until})
		}
	}
	if e != nil {
		from, to = min(from, e.before.mean()/16), 4*e.before.long()
	}
	if w.search.slowdown > slow {
		post(slowed, w.search.slowdown)
	}
	if e != nil && e.measuring {
		post(probing, float64(e.shrank.UnixMilli()))
	}
	if e == nil && float64(l.Running) > 2*last.peak {
		to = 8 * last.long()
		post(leaping, 1)
	}
}
