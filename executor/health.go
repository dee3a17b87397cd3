package executor

import (
	"context"
	"time"
)

// health configures the health checks of an instance. They find a process that is
// stopped or hung but still connected. The zero value turns them off.
type health struct{ interval, timeout time.Duration }

// defaultHealth costs an idle instance four wake-ups a minute, and finds a hung one
// within half a minute.
func defaultHealth() health { return health{interval: 15 * time.Second, timeout: 10 * time.Second} }

// watch checks the instance's health until it exits, disconnects or is stopped.
func (in *instance) watch() {
	checks := time.Tick(in.health.interval)
	for {
		select {
		case <-in.plane.Done():
			return
		case <-in.process.Done():
			return
		case <-in.ctx.Done():
			return
		case <-checks:
			in.checkHealth()
		}
	}
}

// checkHealth kills an idle instance that fails a ping. A busy one is left to its
// call's timeout, because a single-threaded runtime cannot respond while the function
// computes.
func (in *instance) checkHealth() {
	p := in.p
	p.mu.Lock()
	idle, calls := in.idleLocked(), in.calls
	p.mu.Unlock()
	if !idle {
		return
	}
	ctx, cancel := context.WithTimeout(in.ctx, in.health.timeout)
	defer cancel()
	err := in.plane.Ping(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && in.ctx.Err() == nil && in.idleLocked() && in.calls == calls {
		p.stopLocked(in, stopNow, "health check failed: "+err.Error())
	}
}
