package durable

import (
	"cmp"
	"crypto/subtle"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// maxBackoff limits the delay after an invocation that failed.
const maxBackoff = 5 * time.Minute

// output is a durable function's response.
type output struct {
	Status string
	Result *string
	Error  *Failure
}

// create is an execution's first change.
func (c *change) create(input []byte) {
	op := &durablepb.Operation{Id: rootID(c.head), Name: c.head.Name, Type: TypeExecution, StartMs: c.now, Input: inline(input)}
	c.operations = append(c.operations, op)
	c.head.Status = Running
	c.head.StartMs = c.now
	c.head.DeadlineMs = c.now + c.head.TimeoutMs
	c.head.Runnable = true
	c.transition(op, Started, c.now)
}

// begin makes an invocation the only one that may checkpoint. If none is needed, it settles the lease
// instead. It may be repeated while the call has not started.
func (c *change) begin(lease *eventspb.Lease, requestID, secret string) error {
	h := c.head
	start := c.now
	if cmp.Or(cmp.Compare(lease.GetSeq(), h.LeaseSeq), cmp.Compare(lease.GetAttempt(), h.LeaseAttempt)) < 0 {
		return errSuperseded
	}
	if inv := h.Invocation; inv != nil {
		h.Runnable = true
		if inv.RequestId == requestID {
			start = inv.StartMs
		} else {
			h.Failures++
			c.recordInvocation(inv, &Failure{Type: "Sandbox.Failure", Message: "the node that ran the invocation was lost"})
		}
		c.release()
	}
	if h.Status != Running {
		c.dequeue(lease)
		return nil
	}
	h.Invocation = &durablepb.Invocation{RequestId: requestID, StartMs: start, Secret: secret, Seen: h.Entries, Replays: h.Entries, Trial: h.Trial != nil}
	h.LeaseSeq = lease.GetSeq()
	h.LeaseAttempt = lease.GetAttempt()
	h.Runnable = h.Trial != nil // a trial only replays
	return nil
}

// abandon undoes begin for a call that did not start.
func (c *change) abandon(requestID string) {
	if c.head.GetInvocation().GetRequestId() == requestID {
		c.head.Runnable = true
		c.release()
	}
}

// interrupt ends an invocation that a node's stop has cut short. That is no failure of the execution.
func (c *change) interrupt(requestID string) {
	if inv := c.head.Invocation; inv.GetRequestId() == requestID && !c.ended() {
		c.recordInvocation(inv, failureOf(plugins.ErrInterrupted))
		c.abandon(requestID)
	}
}

// complete records how an invocation has ended: with a response, or else with a failure.
func (c *change) complete(lease *eventspb.Lease, requestID string, out output, failure *Failure) error {
	inv := c.head.Invocation
	c.dequeue(lease)
	if c.ended() {
		return nil
	}
	if inv.GetRequestId() != requestID {
		return errSuperseded
	}
	if inv.Trial && c.head.Trial != nil {
		why := failure
		if why == nil {
			why = c.misfit(out)
		}
		if why != nil {
			c.recordInvocation(inv, why)
			c.refuse(why)
			return nil
		}
		c.head.Trial = nil
	}
	if (inv.Revoked || c.head.Trial != nil) && out.Status != Succeeded {
		// An SDK may take the refusal of its checkpoint as final. A real failure recurs in the replay.
		out = output{Status: Pending}
		failure = nil
	}
	suspends := failure == nil && out.Status == Pending
	if suspends && !c.head.Runnable && !slices.ContainsFunc(c.operations, Waits) {
		failure = &Failure{Type: "InvalidParameterValueException", Message: "Cannot return PENDING status with no pending operations."}
	}
	c.recordInvocation(inv, cmp.Or(failure, out.Error))
	switch {
	case failure != nil && failure.Type == frame.ErrorResponseTooLarge: // each replay would return the same
		c.end(Failed, c.now, nil, &Failure{Type: "Function.ResponseSizeTooLarge", Message: failure.Message})
	case failure != nil:
		c.retry(failure)
	case out.Status == Pending:
		c.head.Failures = 0
		c.head.Seen = inv.Seen
		c.release()
	case out.Status == Succeeded:
		c.end(Succeeded, c.now, optional(out.Result), nil)
	case out.Status == Failed:
		c.end(Failed, c.now, nil, out.Error)
	default:
		c.end(Failed, c.now, nil, &Failure{Type: "InvalidParameterValueException", Message: fmt.Sprintf(
			"the function's response has the Status %.20q; wrap its handler with the durable execution SDK, or remove the setting durable", out.Status)})
	}
	return nil
}

// Waits reports whether an operation waits for something outside the function.
func Waits(op *durablepb.Operation) bool {
	return op.Status == Pending || op.Status == Started && external(op)
}

// external reports whether the service ends an operation, and not the function.
func external(op *durablepb.Operation) bool {
	return op.Type == TypeWait || op.Type == TypeCallback || op.Type == TypeInvoke
}

// retry invokes the function again after 1, 1, 2, 3, 5 … seconds, until the execution's deadline.
func (c *change) retry(failure *Failure) {
	delay := time.Second
	next := time.Second
	for range min(c.head.Failures, 20) {
		delay, next = min(next, maxBackoff), delay+next
	}
	if at := c.deadline(); at != 0 && c.now+delay.Milliseconds() >= at {
		c.end(Failed, c.now, nil, failure)
		return
	}
	c.head.Failures++
	c.head.Runnable = true
	c.head.Queued = true
	c.settle = settlement(c.settle.Lease, eventspb.Verdict_VERDICT_RETRY, delay, failure.String())
	c.release()
}

// dequeue removes the execution's message from the run queue.
func (c *change) dequeue(lease *eventspb.Lease) {
	c.settle = done(lease)
	if !c.ended() {
		c.head.Queued = false
		c.head.LeaseSeq = lease.GetSeq()
		c.head.LeaseAttempt = lease.GetAttempt() + 1
	}
}

// recordInvocation records the end of an invocation, with the steps that it began and left running.
func (c *change) recordInvocation(inv *durablepb.Invocation, failure *Failure) {
	e := &durablepb.Entry{Event: InvocationCompleted, RequestId: inv.RequestId, StartMs: inv.StartMs, Error: failure.payload()}
	open := c.unfinished()
	for _, op := range c.operations {
		running := op.Type == TypeStep && op.Status == Started && open[op.Id]
		if running && op.Entry > inv.Replays {
			e.Interrupted = e.Interrupted + 1
			e.InterruptedName = op.Name
		}
	}
	c.record(e)
}

// release ends the current invocation, and applies what had to wait for that.
func (c *change) release() {
	c.head.Invocation = nil
	if c.head.Status == Pausing {
		c.head.Status = Paused
		c.record(&durablepb.Entry{Event: ExecutionPaused, Pause: c.head.Pause})
	}
	c.advance()
}

// stop ends an execution from outside. Stopping one that has ended changes nothing.
func (c *change) stop(why *Failure) {
	if !c.ended() {
		c.end(Stopped, c.now, nil, cmp.Or(why, &Failure{}))
	}
}

// pause stops the invocations. Timers and callbacks still end their operations.
func (c *change) pause(reason string, timeout bool) error {
	if c.ended() {
		return conflict("execution %s cannot be paused, because it has ended as %s", c.head.Name, c.head.Status)
	} else if c.head.Status != Running {
		return nil
	}
	c.head.Status = Pausing
	c.head.Pause = &durablepb.Pause{RequestMs: c.now, Reason: reason, TimeoutPaused: timeout}
	if c.head.Invocation == nil {
		c.release()
	}
	return nil
}

func (c *change) resume(reason string) error {
	h := c.head
	if c.ended() {
		return conflict("execution %s cannot be resumed, because it has ended as %s", h.Name, h.Status)
	}
	if h.Status == Paused {
		c.recordResumption(reason)
	}
	c.unpause()
	return nil
}

func (c *change) unpause() {
	h := c.head
	if h.GetPause().GetTimeoutPaused() {
		h.DeadlineMs += max(c.now-h.Pause.RequestMs, 0)
	}
	h.Status = Running
	h.Pause = nil
}

func (c *change) recordResumption(reason string) {
	c.record(&durablepb.Entry{Event: ExecutionResumed, Pause: &durablepb.Pause{RequestMs: c.now, Reason: reason}})
}

// Answer is what a callback receives: a heartbeat, or else a failure, or else a success.
type Answer struct {
	Heartbeat bool
	Failure   *Failure
	// Result is up to 1 MiB of UTF-8. It may be empty.
	Result []byte
}

func (c *change) answer(id string, a Answer) error {
	i := slices.IndexFunc(c.operations, func(op *durablepb.Operation) bool {
		return op.Type == TypeCallback && op.EndMs == 0 && subtle.ConstantTimeCompare([]byte(op.CallbackId), []byte(id)) == 1
	})
	if i < 0 || c.ended() {
		return ErrCallbackClosed
	}
	op := c.edit(i)
	status := Succeeded
	switch {
	case a.Heartbeat:
		c.heartbeat = op
		op.HeartbeatMs = c.now
		return nil
	case a.Failure != nil:
		op.Error = a.Failure.payload()
		status = Failed
	case len(a.Result) > 0:
		op.Result = inline(a.Result)
	}
	c.head.Runnable = true
	c.transition(op, status, c.now)
	return nil
}

// calling returns the index of a chained call that has no outcome yet, or -1. A failed execution still
// takes the outcomes of the calls that were running, or a repair would repeat them.
func (s snapshot) calling(id string) int {
	i := s.find(id)
	open := i >= 0 && (!s.ended() || hasFailed(s.head.Status))
	if open && s.operations[i].EndMs == 0 && s.operations[i].Held == "" {
		return i
	}
	return -1
}

// returned records the outcome of a chained call. As on AWS, a running invocation does not see it.
func (c *change) returned(outcome *durablepb.Operation) {
	i := c.calling(outcome.Id)
	if i < 0 {
		return
	}
	if size := outcome.GetResult().GetSize(); size > maxMessage {
		outcome = failed(outcome.Id, &Failure{
			Type: "Function.ResponseSizeTooLarge", Message: fmt.Sprintf("the result has %d bytes, and a chained call may return %d", size, maxMessage),
		})
	}
	op := c.edit(i)
	op.Result = outcome.Result
	op.Error = outcome.Error
	op.Held = outcome.Status
	if c.head.Invocation == nil && !c.ended() {
		c.expire(op)
	} else {
		c.record(&durablepb.Entry{Operation: op})
	}
}

// failed returns the outcome of a chained call that has failed.
func failed(id string, why *Failure) *durablepb.Operation {
	return &durablepb.Operation{Id: id, Status: Failed, Error: why.payload()}
}
