package executor

import "time"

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
