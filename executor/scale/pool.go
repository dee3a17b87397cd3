package scale

import (
	"cmp"
	"fmt"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// MaxQueueBytes bounds the payloads in one queue.
	MaxQueueBytes = 128 << 20
	// minQueueWait is the queue's time limit for all but slow functions. It is half the default timeout.
	minQueueWait = 15 * time.Second
)

// QueueWait returns how long a call may wait behind other calls.
func (l Limits) QueueWait() time.Duration {
	if l.QuickRequests {
		return minQueueWait
	}
	return max(minQueueWait, l.Timeout/2)
}

// Limits are the settings of a version on one node.
type Limits struct {
	// CPUs is the node's number, and Concurrency the most calls that an instance may run. Both must be positive.
	CPUs, Concurrency int
	// Share is the CPUs that the version can count on. See [Share].
	Share float64
	// Min is the number of instances to keep, and Max the most that may run, or 0 if only memory limits them.
	Min, Max int
	// Queue is how many calls may wait beyond those that an instance will take once it has started or ramped up.
	Queue int
	// Reserved is the node's part of the function's concurrency limit, or 0 if it has none.
	Reserved int
	// Payload is the most bytes that the calls in a shared instance may bring, or 0 for any number.
	Payload int64
	// Timeout limits a call.
	Timeout time.Duration
	// QuickRequests means that Timeout is for events, and says nothing about how long clients will wait.
	QuickRequests bool
	// Estimate is what calls have cost elsewhere or before.
	Estimate capacity.Estimate
	// Evicts means that another instance would take the memory of one that is in use.
	Evicts bool
	// Leases means that each instance keeps leases alive, as a Worker's engine does.
	Leases bool
}

// Pool owns the queue, the slots and the controllers of one version on one node.
//
// Its driver reports events: [Pool.Reserve] and [Pool.Release] for places, [Pool.Arrive], [Pool.Cancel] and [Pool.Finish] for calls,
// [Pool.Start], [Pool.Ready],
// [Pool.Retire] and [Pool.Exit] for instances, and [Pool.Observe], [Pool.Read] and [Pool.Tick] as time passes.
// After one or several, it carries out what [Pool.Next] returns. Each call that arrives gets exactly one grant
// or refusal, unless it is cancelled first.
//
// A Pool never blocks. It is not safe for concurrent use.
type Pool struct {
	// HasMemory, if set, reports whether the node can spare what the instance needs for another call.
	HasMemory func(*Instance) bool
	// Allowance, if set, returns how many further events the driver's own limits allow.
	Allowance func() int

	limits    Limits
	instances instanceSet
	queue     waitQueue
	// firstReady is when the pool last went from no ready instance to one. If that was ready
	// ahead of its first call, as after a deploy, it is the time of the call.
	firstReady time.Time
	// progress is when a call last finished, or began in an idle pool.
	progress time.Time

	arrivals          rate
	meanRun, meanCold time.Duration // moving averages, 0 while unknown
	cpu               CPU
	work              Work
	need              Need
	overload          overload
	events            eventState
	places            places

	// Next has yet to return the refused calls, to decide on starts, to return those, and to trim the queue.
	refused      []Decision
	resize, trim bool
	starts       int

	spread int    // from the latest decision on starts
	reason Reason // likewise
	// declined is set if a limit has forbidden the latest start.
	declined bool
}

// Decision is something for the driver to carry out: a place, a slot, a refusal or a start.
type Decision struct {
	// Call gets Slot, unless Err refuses it. The pool has forgotten the Call, so the driver may reuse it.
	Call *Call
	Slot Slot
	Err  error
	// Place is set instead of Call if a place that has waited is granted.
	Place *Place
	// Start is set instead of Call. The driver answers with [Pool.Start] or [Pool.Decline].
	Start Reason
}

// NewPool returns a pool without calls and instances.
func NewPool(limits Limits) *Pool {
	return &Pool{limits: limits, cpu: CPU{Share: limits.Share, Each: 1}, reason: Enough}
}

// Configure replaces the limits. Higher ones apply at once, and lower ones as instances exit.
func (p *Pool) Configure(limits Limits) {
	p.limits = limits
	p.cpu.Share = limits.Share
	p.resize = true
}

// Arrive grants, refuses or queues a call. If decided is false, the call waits, and must not change
// until Next returns it or Cancel removes it. A refusal is a [*QueueFullError], or [ErrBacklogged] for an event without a place.
func (p *Pool) Arrive(now time.Time, c *Call) (_ Decision, decided bool) {
	if c.Class == Event && !p.takePlace(now, c) {
		return Decision{Call: c, Err: ErrBacklogged}, true
	}
	p.countArrival(now, c)
	if in := c.Pinned; in != nil && in.state == StateReady {
		// If the call waited for a slot, WebSockets could keep their own pages from loading.
		if in.busy >= p.limits.Concurrency+p.limits.Queue {
			return Decision{Call: c, Err: p.tooManyQueued()}, true
		}
		return Decision{Call: c, Slot: p.take(now, in, c)}, true
	}
	if p.queue.ahead(c.Class) == 0 {
		if in := p.choose(now, c); in != nil {
			return Decision{Call: c, Slot: p.take(now, in, c)}, true
		}
	}
	if err := p.admitToQueue(now, c); err != nil {
		return Decision{Call: c, Err: err}, true
	}
	c.since = now
	c.Patient = c.Patient || p.instances.ready > 0 // it keeps its place even if those are evicted
	p.queue.push(c)
	p.resize = true
	p.trim = true
	return Decision{}, false
}

// Cancel removes a waiting call. It returns false if the call has been granted or refused.
func (p *Pool) Cancel(c *Call) bool { return p.queue.remove(c) }

// Finish frees a slot. took is the duration of the call, or 0 if it has not run to its end.
func (p *Pool) Finish(now time.Time, s Slot, took time.Duration) {
	in := s.Instance
	in.busy--
	in.payload -= s.payload
	in.finished++
	if in.busy == 0 {
		p.cpu.Busy--
	}
	if s.longLived {
		took = 0
		in.longLived--
		p.instances.longLived--
	} else {
		in.tally.End(now)
	}
	switch {
	case s.class != Client:
		p.endBacklog(now, s, took)
	case took == 0 && !s.longLived: // or callers who give up just after their calls begin would hide an overload
		p.overload.begun = max(p.overload.begun-1, 0)
	}
	p.instances.running--
	p.progress = now
	if took > 0 {
		p.meanRun = Average(p.meanRun, took)
		if in.busy == 0 {
			in.window.Emptied()
		}
	}
	p.instances.update(in)
}

// MarkLongLived records that the slot's call is a WebSocket or an event stream. It is mostly idle,
// and its duration says nothing about other calls.
func (p *Pool) MarkLongLived(now time.Time, s *Slot) {
	s.longLived = true
	s.Instance.longLived++
	s.Instance.tally.End(now)
	p.instances.longLived++
}

// Discount records that the slot's call has only checked that an instance starts. It is no traffic.
func (p *Pool) Discount(s Slot) {
	s.Instance.calls--
	p.need = Need{}
}

// Tick refuses the calls that should wait no longer, and lets Next decide on starts. Call it after each round of samples.
func (p *Pool) Tick(now time.Time) {
	p.resize = true
	p.returnEvents(now)
	s := p.sample(now)
	limit := p.limits.QueueWait()
	p.overload.observe(now, s)
	p.queue.passOver(now, p.overload.newestFirst)
	for p.queue.clients.Len() > p.overload.room() {
		p.refuse(p.queue.first(), errOverloaded)
	}
	for p.longestWait(now) > limit && !s.catchingUp() {
		p.refuse(p.queue.first(), &QueueFullError{fmt.Sprintf("no instance became free within %v", limit)})
	}
}

// RefuseAll refuses the waiting calls with err, and returns their number.
func (p *Pool) RefuseAll(err error) int {
	return p.refuseIf(err, func(*Call) bool { return true })
}

// RefuseImpatient is RefuseAll for the calls that will not wait for memory.
func (p *Pool) RefuseImpatient(err error) int {
	return p.refuseIf(err, func(c *Call) bool { return !c.Patient })
}

// Next returns the next decision, or false if none is due. The driver may report further events in between.
func (p *Pool) Next(now time.Time) (Decision, bool) {
	if len(p.refused) > 0 {
		d := p.refused[0]
		p.refused[0] = Decision{}
		p.refused = p.refused[1:]
		return d, true
	}
	if d, ok := p.serve(now); ok {
		return d, true
	}
	if p.resize {
		p.resize = false
		p.starts, p.reason = p.decideStarts(now)
	}
	if p.starts > 0 {
		if limit := p.Limit(); limit != "" {
			p.Decline(limit)
		} else {
			p.starts--
			return Decision{Start: p.reason}, true
		}
	}
	if p.trim && p.queue.len() > p.queueLimit() { // only now, because each start has made room
		c := p.queue.last()
		p.queue.remove(c)
		return Decision{Call: c, Err: p.tooManyQueued()}, true
	}
	p.trim = false
	place := p.nextPlace(now)
	return Decision{Place: place}, place != nil
}

// Decline answers a start that the node cannot make. The pool asks again after a later event.
func (p *Pool) Decline(why Reason) {
	p.starts = 0
	p.declined = true
	p.reason = why
}

// countArrival tells the controllers of a call.
func (p *Pool) countArrival(now time.Time, c *Call) {
	present := 1 // no client waits for a backlog, so it needs no instances in advance
	if c.Class == Client {
		present += p.computing() - p.events.running + p.queue.clients.Len()
		p.overload.arrived++
	}
	p.need.Arrive(now, present, p.meanRun)
	p.arrivals.add(now)
	if c.Pinned == nil {
		p.work.Arrive(now, p.computing()+1 >= p.instances.ready)
	}
}

// serve grants the next waiting call, if a slot fits it. It skips none for its size, or small calls
// could starve a large one that needs an instance to itself.
func (p *Pool) serve(now time.Time) (Decision, bool) {
	if p.queue.len() == 0 {
		return Decision{}, false
	}
	c := p.queue.next()
	in := p.choose(now, c)
	if in == nil {
		return Decision{}, false
	}
	s := p.take(now, in, c)
	p.queue.remove(c)
	s.Cold = !c.since.After(in.readyAt) && in.calls <= uint64(p.limits.Concurrency)
	s.First = s.Cold && in.calls == 1
	return Decision{Call: c, Slot: s}, true
}

// take gives a call one of the instance's slots.
func (p *Pool) take(now time.Time, in *Instance, c *Call) Slot {
	s := Slot{Instance: in, class: c.Class, payload: c.Payload}
	if c.Class == Client {
		p.overload.begun++
	} else {
		p.beginBacklog(&s)
	}
	if in.calls == 0 && p.instances.ready == 1 && p.queue.len() == 0 {
		p.firstReady = now
	}
	if p.computing() == 0 {
		p.progress = now
	}
	in.calls++
	in.busy++
	in.payload += c.Payload
	in.tally.Begin(now)
	p.instances.running++
	if in.busy == 1 {
		p.cpu.Busy++
		p.need.Busy(min(p.cpu.Busy, p.instances.running-p.events.running))
	}
	p.instances.update(in)
	return s
}

// admitToQueue refuses a call that exceeds the queue's size or time, or that meets lasting overload.
func (p *Pool) admitToQueue(now time.Time, c *Call) error {
	if q := &p.queue; q.len() > 0 && q.bytes+c.Payload > MaxQueueBytes {
		return &QueueFullError{fmt.Sprintf("waiting calls hold %d MiB, and the limit is %d MiB", q.bytes>>20, MaxQueueBytes>>20)}
	}
	if c.Class != Client { // its queueing slows its backlog down
		return nil
	}
	clients := p.queue.clients.Len()
	if clients >= p.overload.room() {
		return errOverloaded
	}
	if clients == 0 && !p.Overloaded() {
		p.overload = overload{since: now, arrived: 1}
	}
	// Calls that compute begin in bursts, so at any moment fewer may run than the CPUs can serve.
	running := max(p.instances.running, min(p.instances.ready*p.limits.Concurrency, int(p.cpu.Share)+1))
	slots := max(running+p.instances.starting*p.limits.Concurrency, 1)
	wait := p.meanRun * time.Duration(clients) / time.Duration(slots)
	limit := p.limits.QueueWait()
	if wait > limit && p.longestWait(now) >= period && !p.sample(now).catchingUp() {
		return &QueueFullError{fmt.Sprintf("%d waiting calls need about %v, and the limit is %v", clients, wait.Round(time.Millisecond), limit)}
	}
	return nil
}

// queueLimit returns how many calls may wait.
func (p *Pool) queueLimit() int {
	slots := p.limits.Concurrency
	return p.limits.Queue + p.instances.starting*slots + max(p.instances.ready*slots-p.instances.running, 0)
}

func (p *Pool) tooManyQueued() error {
	return &QueueFullError{fmt.Sprintf("maxQueued allows %d waiting calls on this node", p.limits.Queue)}
}

// longestWait returns how long the oldest call of a client has waited behind other calls.
func (p *Pool) longestWait(now time.Time) time.Duration {
	if p.queue.clients.Len() == 0 {
		return 0
	}
	return p.waited(now, p.queue.first())
}

// waited returns how long a call has waited behind other calls.
// Waiting for the first instance does not count, because a start has its own limit.
func (p *Pool) waited(now time.Time, c *Call) time.Duration {
	if p.instances.ready == 0 {
		return 0
	}
	return min(now.Sub(c.since), now.Sub(p.firstReady))
}

func (p *Pool) refuse(c *Call, err error) {
	p.queue.remove(c)
	p.refused = append(p.refused, Decision{Call: c, Err: err})
}

func (p *Pool) refuseIf(err error, refused func(*Call) bool) (n int) {
	for c := range p.queue.all {
		if refused(c) {
			p.refuse(c, err)
			n++
		}
	}
	return n
}

// computing returns the running calls that are not long-lived.
func (p *Pool) computing() int { return p.instances.running - p.instances.longLived }

// Average adds a value to an exponential moving average, which is 0 until it has one.
// The weight of 1/8 is that of TCP's round-trip time (RFC 6298).
func Average(mean, value time.Duration) time.Duration {
	return cmp.Or(mean, value) + (value-cmp.Or(mean, value))/8
}
