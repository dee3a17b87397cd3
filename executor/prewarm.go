package executor

import (
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
)

// arrivalStats tracks the gaps between a version's calls. It is guarded by pool.mu.
type arrivalStats struct {
	arrivals keepalive.Arrivals
	// idleSince is when the last call finished, or zero while a call is running.
	idleSince time.Time
	// prevIdleSince is the start of the idle period before the running calls.
	prevIdleSince time.Time
	// prewarmed is true if an instance was started for the next predicted call.
	prewarmed bool
}

// ended records that the last running call, which lasted took, has finished.
func (r *arrivalStats) ended(now time.Time, took time.Duration) {
	if !r.prevIdleSince.IsZero() {
		r.arrivals.Observe(now.Add(-took).Sub(r.prevIdleSince))
		r.prevIdleSince = time.Time{}
	}
	r.idleSince, r.prewarmed = now, false
}

// began records the first call after an idle period.
func (r *arrivalStats) began() {
	r.prevIdleSince, r.idleSince = r.idleSince, time.Time{}
}

// prewarm starts an instance of a cold version with regular traffic shortly before its
// next predicted call. Because that is speculative, it uses only spare memory and start
// capacity.
func (p *pool) prewarm(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, spec := &p.arrivalStats, p.spec.Load()
	if r.idleSince.IsZero() || r.prewarmed || p.retired || p.replaced.Load() || len(p.all) > 0 {
		return
	}
	w, regular := r.arrivals.Expect()
	since := now.Sub(r.idleSince) + p.meanCold
	if !regular || since < w.From || since > w.To || !p.mayStartLocked(spec, now) || !p.e.hasSpareCapacity(p.expected.Load()) {
		return
	}
	r.prewarmed = true
	p.startLocked(spec, now)
	for in := range p.all { // the only one
		in.speculative, in.expectedUntil = true, r.idleSince.Add(w.To)
	}
	p.e.log.Debug().Str("function", p.key.String()).Time("expected_until", r.idleSince.Add(w.To)).
		Msg("prewarming an instance for a predicted call")
}

// hasSpareCapacity reports whether an instance can start without delaying or evicting
// another.
func (e *Executor) hasSpareCapacity(memory int64) bool {
	limit, queued := e.startSlots.stats()
	return limit > 0 && queued == 0 && e.memory.contended.Load() == 0 &&
		e.memory.expected()+memory <= e.memory.budget
}

// countPrewarmLocked records, once, whether a speculative instance was used.
func (p *pool) countPrewarmLocked(in *instance, used bool) {
	if !in.speculative {
		return
	}
	in.speculative = false
	result := "wasted"
	if used {
		result = "used"
	}
	p.m.prewarms.WithLabelValues(result).Inc()
}

// warmTTL is how long Warm raises a version's minimum. It covers the interval between
// repeated Warm requests, and from the last request to the first calls.
const warmTTL = 30 * time.Second

// warmRequest is a temporary minimum number of instances.
type warmRequest struct {
	instances int
	until     time.Time
}

// Warm ensures that the version has at least n instances, up to its Max, and keeps them
// for 30 seconds even if idle. It does not wait: use Load to check progress and Failing
// for errors.
func (e *Executor) Warm(spec *Spec, n int) error {
	p, err := e.pool(spec)
	if err != nil {
		return err
	}
	p.mu.Lock()
	p.warmRequest = warmRequest{instances: n, until: time.Now().Add(warmTTL)}
	p.retired = false
	p.mu.Unlock()
	p.ensureMin()
	return nil
}

// minInstancesLocked returns the number of instances to keep even when idle.
func (p *pool) minInstancesLocked(now time.Time) int {
	n := p.spec.Load().Min
	if now.Before(p.warmRequest.until) {
		n = max(n, p.warmRequest.instances)
	}
	return n
}
