package executor

import (
	"time"

	"github.com/covey-dev/covey/executor/scale"
)

// warmTTL is how long WarmSpare raises a version's minimum. It covers the interval between
// repeated requests, and from the last request to the first calls.
const warmTTL = 30 * time.Second

// warmRequest is a temporary minimum number of instances.
type warmRequest struct {
	instances int
	until     time.Time
}

func (r warmRequest) active(now time.Time) bool { return now.Before(r.until) }

// Warm starts an instance ahead of its calls if the version has fewer than n, within its limits.
// The instance then stops when idle, like any other. Warm does not wait.
func (e *Executor) Warm(spec *Spec, n int) error {
	p, err := e.pool(spec)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); p.core.Counts().Instances() < n && p.mayStartLocked(now) && !p.barredLocked(now) {
		p.unwanted = false
		p.m.scaleOuts.WithLabelValues(string(scale.ForPlacement)).Inc()
		p.startLocked(spec, now)
	}
	return nil
}

// WarmSpare keeps n instances for 30 seconds even if idle, or until the version goes live. It uses only
// memory that is free, and gives up after a failed start.
// Repeat it until it reports that no further instance will become ready.
func (e *Executor) WarmSpare(spec *Spec, n int) (done bool, err error) {
	p, err := e.pool(spec)
	if err != nil {
		return false, err
	}
	free := e.unusedBytes()
	p.mu.Lock()
	n = min(n, len(p.instances)+int(free/p.profile.expected.Load()))
	if p.failing.failures > 0 || p.denied.recent(time.Now()) {
		n = min(n, p.core.Counts().Ready)
	}
	p.mu.Unlock()
	p.requestWarm(n)
	load := p.load()
	return load.Starting == 0 || load.Instances >= n, nil
}

// requestWarm announces calls, and starts n instances for them.
func (p *pool) requestWarm(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.warmRequest = warmRequest{instances: n, until: now.Add(warmTTL)}
	p.unwanted = false
	p.scaleLocked(now)
}

// minInstancesLocked returns the number of instances to keep even when idle.
func (p *pool) minInstancesLocked(now time.Time) int {
	n := p.spec.Load().Min
	if p.sidelined() {
		n = 0
	}
	if p.warmRequest.active(now) {
		n = max(n, p.warmRequest.instances)
	}
	return n
}
