package executor

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/executor/scale"
)

// probeAfter is how long a web server may finish none of its calls before it is probed. It is what Cloudflare
// allows a Worker in CPU time.
const probeAfter = 30 * time.Second

// reasonBlocked is why a server stops that has failed that probe.
const reasonBlocked = "it was blocked"

// stall is the time during which a web server has had calls, and finished none.
type stall struct{ since time.Time }

// replaceIfBlocked replaces a web server that has stalled and fails a probe. The server may only be computing,
// so its calls keep their timeout. With QuickRequests, that holds for only one instance at a time.
func (in *instance) replaceIfBlocked(ctx context.Context, s *stall) {
	if in.hung == nil || in.spec.Sessions { // a slow page must not cost the sessions
		return
	}
	p := in.p
	p.mu.Lock()
	working := in.State() == scale.StateReady && in.Busy() > in.LongLived()
	blocksOthers := working && (p.concurrency() > 1 || in.spec.SingleVersion)
	finished := in.lastUsed.After(s.since)
	p.mu.Unlock()
	if !blocksOthers {
		s.since = time.Time{}
		return
	}
	if finished {
		s.since = time.Now()
	}
	if time.Since(s.since) < probeAfter {
		return
	}
	s.since = time.Now()
	if !in.hung(ctx, s.since.Add(in.health.timeout)) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if in.State() == scale.StateReady && p.closed == nil {
		in.log.Platform(fmt.Sprintf("starting a replacement, because the server has finished no request for %v, and answers no probe", probeAfter))
		p.replaceLocked(in, reasonBlocked, time.Now())
		// Such a runtime has a long timeout, so a visitor who finds an endless loop could leave a spinning instance
		// each minute. One with state needs no kill here, because its handover has a time limit.
		killable := in.spec.traits().QuickRequests && !in.spec.SingleVersion
		if killable && p.keepsBlockedLocked() {
			in.stopLocked(stop{when: killNow, reason: "it was blocked, and so is an earlier instance; look for an endless loop"})
		}
	}
}

// keepsBlockedLocked reports whether a blocked instance has been replaced, and is still running.
func (p *pool) keepsBlockedLocked() bool {
	for in := range p.instances {
		if in.stopping.reason == reasonBlocked {
			return true
		}
	}
	return false
}

// replaceIfHung probes a web server after a request has timed out. A visitor who finds a slow page
// must not be able to end the other visitors' connections.
func (in *instance) replaceIfHung() {
	if in.hung == nil || in.handsOver() || in.probing.Swap(true) { // a stopping engine accepts no probe
		return
	}
	in.p.e.spawn(func() {
		defer in.probing.Store(false)
		if in.hung(in.ctx, time.Now().Add(in.health.timeout)) {
			in.stop(stop{when: killNow, reason: fmt.Sprintf("a request timed out, and the server then answered nothing for %v", in.health.timeout)})
		}
	})
}
