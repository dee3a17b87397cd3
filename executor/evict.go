package executor

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/wake"
)

// eviction is a reason to stop a healthy instance.
type eviction struct {
	label string // metric label
	why   string
	when  when
}

// An instance without calls may still work in the background, or have shutdown hooks. So only evictPressure
// kills it: the kernel would otherwise kill an instance that has calls.
var (
	evictIdle     = eviction{"idle", "idle", afterCalls}
	evictMachine  = eviction{"machine", "other programs needed its memory", afterCalls}
	evictMemory   = eviction{"memory", "memory was needed for another function", makeRoomAfterCalls}
	evictScratch  = eviction{"scratch", "its scratch space was needed for another function", makeRoomAfterCalls}
	evictShare    = eviction{"share", "memory was yielded to another function", makeRoomAfterCalls}
	evictPressure = eviction{"memory", "the node was about to run out of memory", killAfterCalls}
)

// killedForPressure is the line in the log of an instance that had no call, and was killed for the sake of those that have.
const killedForPressure = "the instance was killed without its stopTimeout, and any background work is lost, because the node was about to run out of memory"

// evictLocked stops an instance after its calls, if it has any.
func (p *pool) evictLocked(in *instance, ev eviction) {
	p.m.evictions.WithLabelValues(ev.label).Inc()
	if in.handover != nil { // after a kill, nobody could reach its data until its lease has expired
		ev.when = afterCalls
	}
	in.stopLocked(stop{ev.when, ev.why, max(maxDrain, in.longestCall())})
}

// exitPatience is how long an evictor waits for one instance before it evicts another.
const exitPatience = 2 * time.Second

// evictor makes room for one process. It evicts one instance at a time, but one that is slow
// to exit does not hold it up. The zero value is ready for use by one goroutine.
type evictor struct{ leaving []evicted }

type evicted struct {
	at   time.Time
	dead <-chan struct{}
}

// evict is evictOne for a caller that keeps trying until it has room. It returns a channel that is closed
// when an evicted instance has exited, or nil if no room is coming.
func (v *evictor) evict(e *Executor, extra bool, why eviction, helps func(*Spec) bool) (freed <-chan struct{}) {
	for i, in := range v.leaving {
		select {
		case <-in.dead: // that may be enough
			v.leaving = slices.Delete(v.leaving, i, i+1)
			return in.dead
		default:
		}
	}
	var in *instance
	if n := len(v.leaving); n == 0 {
		in = e.evictOne(extra, why, helps)
	} else if time.Since(v.leaving[n-1].at) >= exitPatience { // an owner of data would be as slow
		in = e.evictLowest(extra, why, func(s *Spec) bool { return !s.SingleVersion && helps(s) })
	}
	if in != nil {
		v.leaving = append(v.leaving, evicted{time.Now(), in.dead})
	}
	if len(v.leaving) == 0 {
		return nil
	}
	return v.leaving[len(v.leaving)-1].dead
}

// await is evict, and then blocks until the caller should try again. It returns false if no room is coming, or ctx is done.
func (v *evictor) await(ctx context.Context, e *Executor, extra bool, why eviction, helps func(*Spec) bool) bool {
	freed := v.evict(e, extra, why, helps)
	if freed == nil {
		return false
	}
	select {
	case <-freed:
	case <-time.After(maintainEvery):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// hurryEvicted kills the instances that were evicted for another one, and have not exited yet.
func (e *Executor) hurryEvicted() {
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		for in := range p.instances {
			if in.stopping.when == makeRoomAfterCalls && in.endingLocked() {
				wake.Up(in.hurry)
			}
		}
		p.mu.Unlock()
	}
}

func anyVersion(*Spec) bool { return true }

// evictOne stops and returns an idle instance whose eviction helps, or nil. extra is true if the room is for a version
// that already has an instance. Owners of data come last: they take seconds to stop, and may be serving their siblings.
func (e *Executor) evictOne(extra bool, why eviction, helps func(*Spec) bool) *instance {
	if in := e.evictLowest(extra, why, func(s *Spec) bool { return !s.SingleVersion && helps(s) }); in != nil {
		return in
	}
	return e.evictLowest(extra, why, func(s *Spec) bool { return s.SingleVersion && helps(s) })
}

// evictLowest is evictOne for the instance with the lowest priority.
func (e *Executor) evictLowest(extra bool, why eviction, helps func(*Spec) bool) *instance {
	for {
		var victim *pool
		lowest := math.Inf(1)
		for _, p := range *e.pools.Load() {
			if v, ok := p.idlePriority(extra); ok && v < lowest && helps(p.spec.Load()) {
				victim = p
				lowest = v
			}
		}
		if victim == nil {
			return nil
		}
		// Retry if a call has taken the instance in the meantime.
		if in := victim.evict(why); in != nil {
			if lowest != lastResort {
				e.memory.evicted(lowest)
			}
			return in
		}
	}
}
