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

func (r warmRequest) active(now time.Time) bool { return now.Before(r.until) }

// Warm ensures that the version has at least n instances, up to its Max, and keeps them
// for 30 seconds even if idle, or until the version goes live. It does not wait.
func (e *Executor) Warm(spec *Spec, n int) error {
	p, err := e.pool(spec)
	if err != nil {
		return err
	}
	p.requestWarm(n)
	return nil
}

// WarmSpare is like Warm, but uses only memory that is free, and gives up after a failed
// start. Repeat it until it reports that no further instance will become ready.
func (e *Executor) WarmSpare(spec *Spec, n int) (done bool, err error) {
	p, err := e.pool(spec)
	if err != nil {
		return false, err
	}
	holders := int(p.holders.Load())
	free := max(e.memory.budget-e.memory.expected()+e.keeper.bytes.Load(), 0)
	n = min(n, holders+int(free/p.expected.Load()))
	p.mu.Lock()
	if p.failing.failures > 0 || p.probingLocked(time.Now()) {
		n = min(n, int(p.ready.Load()))
	}
	p.mu.Unlock()
	p.requestWarm(n)
	return p.starting.Load() == 0 || int(p.ready.Load()) >= n, nil
}

// requestWarm announces calls, and starts n instances for them.
func (p *pool) requestWarm(n int) {
	p.mu.Lock()
	p.warmRequest = warmRequest{instances: n, until: time.Now().Add(warmTTL)}
	p.retired = false
	p.mu.Unlock()
	p.ensureMin()
}

// endWarm leaves the number of instances to the calls that have now arrived.
func (p *pool) endWarm() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.warmRequest = warmRequest{}
}

// minInstancesLocked returns the number of instances to keep even when idle.
func (p *pool) minInstancesLocked(now time.Time) int {
	n := p.spec.Load().Min
	if p.warmRequest.active(now) {
		n = max(n, p.warmRequest.instances)
	}
	return n
}
