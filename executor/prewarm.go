package executor

import (
	"time"

	"github.com/covey-dev/covey/internal/keepalive"
)

// arrivalStats tracks the gaps between a version's calls. It is guarded by pool.mu.
type arrivalStats struct {
	arrivals keepalive.Arrivals
	// idleSince is when the last call finished, or zero while a call is running.
	idle time.Time
	// prevIdleSince is the start of the idle period before the running calls.
	woken time.Time
	// prewarmed is true if an instance was started for the next predicted call.
	prewarms bool
}

// ended records that the last running call, which lasted took, has finished.
func (r *arrivalStats) ended(now time.Time, took time.Duration) {
	if !r.woken.IsZero() {
		r.arrivals.Observe(now.Add(-took).Sub(r.woken))
		r.woken = time.Time{}
	}
	r.idle, r.prewarms = now, false
}

// began records the first call after an idle period.
func (r *arrivalStats) began() {
	r.woken, r.idle = r.idle, time.Time{}
}

// prewarm starts an instance of a cold version with regular traffic shortly before its
// next predicted call. Because that is speculative, it uses only spare memory and start
// capacity.
func (p *pool) prewarm(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, spec := &p.arrivalStats, p.spec.Load()
	if r.idle.IsZero() || r.prewarms || p.retired || len(p.all) > 0 {
		return
	}
	w, regular := r.arrivals.Expect()
	since := now.Sub(r.idle) + p.meanCold
	if !regular || since < w.From || since > w.To || !p.mayStartLocked(spec, now) || !p.e.spare(spec.Memory) {
		return
	}
	r.prewarms = true
	p.startLocked(spec, now)
	for in := range p.all { // the only one
		in.prewarms, in.until = true, r.idle.Add(w.To)
	}
	p.e.log.Debug().Str("function", p.key.String()).Time("expected_until", r.idle.Add(w.To)).
		Msg("prewarming an instance for a predicted call")
}

// hasSpareCapacity reports whether an instance can start without delaying or evicting
// another.
func (e *Executor) spare(memory int64) bool {
	limit, queued := e.startSlots.figures()
	return limit > 0 && queued == 0 && e.memory.contended.Load() == 0 &&
		e.memory.inUse()+memory <= e.memory.budget
}

// countPrewarmLocked records, once, whether a speculative instance was used.
func (p *pool) settleGuessLocked(in *instance, used bool) {
	if !in.prewarms {
		return
	}
	in.prewarms = false
	result := "wasted"
	if used {
		result = "used"
	}
	p.m.prewarms.WithLabelValues(result).Inc()
}
