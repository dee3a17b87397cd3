package executor

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
)

// This file carries out the decisions of scale.Backlog. See docs/adr/0101-admission-by-cost.md.

// backlogDivisor lowers the CPU weight of an instance that runs only a backlog, so that clients' calls come first.
const backlogDivisor = 8

// backlog is a pool's state for the calls that no client waits for. It is guarded by pool.mu.
type backlog struct {
	policy scale.Backlog
	// latest is what running was when the latest call began.
	running, latest int
	// company and callBytes come from the latest instance that has finished a shared call.
	company   int
	callBytes int64
	// crowded bounds company until crowdedUntil, after an instance has run out of memory.
	crowded      int
	crowdedUntil time.Time
}

// instanceBacklog is the same for one instance.
type instanceBacklog struct {
	// most is the highest that running has been since it was last 0.
	running, most int
	// proven is the first argument of scale.Company, and company its latest result or 0.
	proven, company int
}

// demand describes the call that wants a slot.
type demand struct {
	payload int64 // in bytes
	backlog bool
}

func demandOf(req *plugins.Call) demand {
	return demand{payload: int64(len(req.Body)), backlog: req.Queue != "" || req.Backlog}
}

// nodeLocked describes the pool to scale.Backlog.
func (p *pool) nodeLocked(now time.Time) scale.Node {
	spec := p.spec.Load()
	n := scale.Node{
		Running: p.backlog.running + p.queue.backlog, Sample: p.sampleLocked(now), Timeout: spec.Timeout,
		Known: scale.Cost{Call: spec.Estimate.Call, CPU: spec.Estimate.CPU},
	}
	if p.work.Cost().Serial { // each event loop uses one CPU, and the next one takes time to start
		n.CPU.Share = min(n.CPU.Share, float64(p.instances.ready+1))
	}
	return n
}

// addReadingLocked passes a reading of the instance on to the backlog's policy. peak is its most memory, in bytes.
func (in *instance) addReadingLocked(now time.Time, r scale.Reading, peak int64) {
	p := in.p
	cpus := 0.0
	if in.sharing != nil && !in.forks() {
		cpus = p.cpu.Share
		if p.work.Cost().Serial {
			cpus = min(cpus, float64(max(p.instances.ready, 1)))
		}
	}
	p.backlog.policy.Add(now, r, cpus)
	if b := &in.backlog; b.proven > 0 && in.sharing != nil {
		used := max(peak-in.atReady.Peak, 1)
		b.company = scale.Company(b.proven, float64(used)/float64(max(in.spec.Memory-in.atReady.Peak, 1)))
		p.backlog.company = b.company
		p.backlog.callBytes = used / int64(b.proven)
	}
}

// companyLocked returns how many of a backlog's calls may share the instance.
func (in *instance) companyLocked() int {
	p := in.p
	company := cmp.Or(in.backlog.company, p.backlog.company, math.MaxInt)
	if known := p.spec.Load().Estimate.CallBytes; company == math.MaxInt && known > 0 {
		company = scale.Company(1, float64(known)/float64(max(in.spec.Memory-in.atReady.Peak, 1)))
	}
	if p.backlog.crowded > 0 && time.Now().Before(p.backlog.crowdedUntil) {
		company = min(company, p.backlog.crowded)
	}
	return company
}

// estimateLocked returns what the pool has measured.
func (p *pool) estimateLocked() capacity.Estimate {
	cost := p.backlog.policy.Cost()
	return capacity.Estimate{Start: p.warmth.start, Call: cost.Call, CPU: cost.CPU, CallBytes: p.backlog.callBytes}
}

// inBacklogLocked reports whether most of the pool's running calls belong to a backlog.
func (p *pool) inBacklogLocked() bool { return 2*p.backlog.running > p.instances.inFlight }

// crowd is the company in which a call began.
type crowd struct {
	// node and instance count the backlog's calls there, with this one.
	node, instance int
}

// blameCrowd returns the error of a failed event. It wraps ErrCrowded if the call has timed out or run
// out of memory because too many ran at once, and fewer will run from now on.
func (in *instance) blameCrowd(err error, seen crowd) error {
	p := in.p
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	exit, _ := errors.AsType[*Exit](err)
	outOfMemory := exit != nil && exit.OOM && !exit.Pressure
	n := p.nodeLocked(now)
	n.Running = max(seen.node, p.backlog.latest)
	seen.instance = max(seen.instance, in.backlog.most)
	// A timeout ends a shared instance once its other calls have had their time.
	timedOut := errors.Is(err, plugins.ErrTimeout) || exit != nil && in.expired > 0
	switch {
	case outOfMemory && seen.instance > 1:
		b := &p.backlog
		if now.After(b.crowdedUntil) || seen.instance/2 < b.crowded {
			b.crowded = seen.instance / 2
		}
		b.crowdedUntil = now.Add(keepalive.DefaultTTL)
	case timedOut && p.backlog.policy.Crowded(now, n):
	default:
		return err
	}
	return fmt.Errorf("%w: %w", ErrCrowded, err)
}

// InBacklog reports whether most of the calls that a version runs on this node belong to a backlog.
// The calls that they make then do too.
func (e *Executor) InBacklog(key Key) bool {
	p := (*e.pools.Load())[key]
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.inBacklogLocked()
}

// PushBack slows down a version's backlog on this node, because a function that it calls has a queue.
func (e *Executor) PushBack(key Key) {
	if p := (*e.pools.Load())[key]; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.backlog.policy.PushBack(time.Now(), p.backlog.running)
	}
}
