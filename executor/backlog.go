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
	// running counts events and nested calls. latest is what events was when the latest one began.
	running, events, latest int
	// nested counts the nested calls that run or wait, also for the function's concurrency limit.
	nested int
	// share is the node's part of that limit, as of the latest event.
	share int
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
	// unread is set if it has run a backlog's call since its latest reading.
	unread bool
}

// demand describes the call that wants a slot.
type demand struct {
	payload int64 // in bytes
	// backlog is set for an event, which comes from a broker, and for the nested calls that it leads to.
	backlog, event bool
}

func demandOf(req *plugins.Call) demand {
	return demand{payload: int64(len(req.Body)), backlog: req.Queue != "" || req.Backlog, event: req.Queue != ""}
}

// nodeLocked describes the pool to scale.Backlog.
func (p *pool) nodeLocked(now time.Time) scale.Node {
	spec := p.spec.Load()
	n := scale.Node{
		Running: p.backlog.running + p.queue.backlog, Events: p.backlog.events + p.queue.events, Slots: spec.Max * p.concurrency(),
		Sample: p.sampleLocked(now), Timeout: spec.Timeout, Known: scale.Cost{Call: spec.Estimate.Call, CPU: spec.Estimate.CPU},
	}
	if spec.Capped {
		n.Slots = min(n.Slots, p.backlog.share)
	}
	if p.work.Cost().Serial { // each event loop uses one CPU, and their number can about double during a start
		n.CPU.Share = min(n.CPU.Share, float64(2*p.instances.ready+1))
	}
	return n
}

// setShare records the node's part of the function's concurrency limit.
func (p *pool) setShare(share int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backlog.share = share
}

// countNested adds to the number of a backlog's nested calls.
func (p *pool) countNested(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backlog.nested += n
	if n > 0 {
		p.backlog.policy.Nested(p.backlog.nested, p.backlog.events)
	}
}

// addReadingLocked passes a reading of the instance on to the backlog's policy. peak is its most memory, in bytes.
func (in *instance) addReadingLocked(now time.Time, r scale.Reading, peak int64) {
	if !in.backlog.unread { // a client's calls may cost something else entirely
		return
	}
	in.backlog.unread = in.backlog.running > 0
	p := in.p
	p.backlog.policy.Add(now, r)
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

// beginBacklogLocked counts a backlog's call that has just got its slot.
func (s *slot) beginBacklogLocked() {
	b := &s.in.p.backlog
	b.running++
	if s.event {
		b.events++
		b.latest = b.events
	}
	own := &s.in.backlog
	own.running++
	own.most = max(own.most, own.running)
	own.unread = true
	s.crowd = crowd{node: b.events, instance: own.running}
}

// endBacklogLocked undoes beginBacklogLocked. took is 0 unless the call ran to its end.
func (s *slot) endBacklogLocked(took time.Duration) {
	in := s.in
	in.p.backlog.running--
	if s.event {
		in.p.backlog.events--
	}
	in.backlog.running--
	if in.backlog.running == 0 && in.state == StateReady {
		in.backlog.most = 0
	}
	if took > 0 {
		in.tally.Finished(took)
		in.backlog.proven = max(in.backlog.proven, s.crowd.instance)
	}
}

// heldBackLocked reports whether the backlogs that call this version should slow down. A version that runs events
// slows those down itself. If it passed the signal on, a cycle of calls would keep it alive forever.
func (p *pool) heldBackLocked(now time.Time) bool {
	return p.backlog.events == 0 && p.backlog.policy.HeldBack(now)
}

// crowd is the company in which a call began.
type crowd struct {
	// node counts the events there, and instance the backlog's calls, both with this one. Nested calls do not count
	// for the node, because admission cannot lower their number, and the free retries would never end.
	node, instance int
}

// blameCrowd returns the error of a failed event. It wraps ErrCrowded if the call has timed out or run
// out of memory because too many ran at once, and fewer will run from now on.
func (in *instance) blameCrowd(err error, seen crowd, took time.Duration) error {
	p := in.p
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	exit, _ := errors.AsType[*Exit](err)
	outOfMemory := exit != nil && exit.OOM && !exit.Pressure
	n := p.nodeLocked(now)
	n.Running = max(seen.node, p.backlog.latest)
	n.Events = n.Running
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
	case outOfMemory: // this input is the cause, so the others may share instances again
		p.backlog.crowded = 0
		p.backlog.crowdedUntil = time.Time{}
		return err
	case took > in.spec.Timeout/2 && p.backlog.policy.Starved(n): // its nested call may time out just before it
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
