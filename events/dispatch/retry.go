package dispatch

import (
	"errors"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

// minRequestedDelay keeps a handler that always asks for a delay from running in a tight loop, because no attempts limit it.
const minRequestedDelay = time.Second

// postpones reports whether a failure is a request for a delay, which uses no attempt.
func (r Retry) postpones(o *outcome) bool { return r.FreeDelays && o.kind == failed && o.after > 0 }

// mayRetry reports whether a delivery that has failed with o is made again.
func (r Retry) mayRetry(t *eventspb.Delivery, o *outcome) bool {
	crashes := t.GetCrashes()
	if o.crashed() {
		crashes++
	}
	return r.postpones(o) || r.allows(attemptOf(t), crashes)
}

// IsLast reports whether a delivery is the last attempt, so that an error from its handler ends the message.
func (r Retry) IsLast(t *eventspb.Delivery) bool { return !r.allows(attemptOf(t), t.GetCrashes()) }

// ageMs returns a message's age, without the waits that do not count towards MaxAge.
func (r Retry) ageMs(t *eventspb.Delivery) int64 {
	if r.FreeWaits {
		return max(0, t.GetAgeMs()-t.GetWaitedMs())
	}
	return t.GetAgeMs()
}

// minFreeWait is the shortest wait that a retry's age leaves out. A shorter one does not matter beside
// MaxAge, and is not worth the first use of a feature, which rules out a downgrade.
const minFreeWait = time.Minute

// freeWaitMs returns Settle.waited_ms for a message that is delivered again.
func (r Retry) freeWaitMs(t *eventspb.Delivery) int64 {
	if !r.FreeWaits || t.GetWaitedMs() < minFreeWait.Milliseconds() {
		return 0
	}
	return t.GetWaitedMs()
}

// schedule makes s deliver a message again after a failure. age is how much of MaxAge the message has used.
func (r Retry) schedule(s *eventspb.Settle, t *eventspb.Delivery, o *outcome, age time.Duration) {
	delay := max(o.after, r.delay(attemptOf(t)))
	if o.exactly {
		delay = o.after
	}
	s.Verdict = eventspb.Verdict_VERDICT_RETRY
	// The events of a batch do not expire together. An attempt separates them, so that only the one at fault does.
	splits := o.shared && r.MaxAge > 0 && age+o.after > r.MaxAge
	if r.postpones(o) && !splits {
		s.Verdict = eventspb.Verdict_VERDICT_RELEASE
		s.Postponed = true
		delay = max(o.after, minRequestedDelay)
	}
	s.DelayMs = delay.Milliseconds()
}

// After applies the policy to a call that a durable execution has made. It returns the settlement
// that repeats the call, or nil if its failure is final.
func (r Retry) After(t *eventspb.Delivery, failure error) *eventspb.Settle {
	o := classify(nil, failure)
	if raised, ok := errors.AsType[*plugins.FunctionError](failure); ok {
		o = classifyFailure(raised)
		o.response = &response{failure: raised}
	}
	if o.kind != failed || !r.mayRetry(t, &o) {
		return nil
	}
	var age time.Duration
	if t.GetLastReason() != "" { // as for an event, it counts from the first delivery
		age = time.Duration(r.ageMs(t)) * time.Millisecond
	}
	s := &eventspb.Settle{Lease: t.GetLease(), Reason: o.storedReason(), Crashed: o.crashed(), WaitedMs: r.freeWaitMs(t)}
	r.schedule(s, t, &o, age)
	if r.MaxAge > 0 && age+time.Duration(s.GetDelayMs())*time.Millisecond > r.MaxAge {
		return nil
	}
	return s
}
