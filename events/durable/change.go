package durable

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/setting"
)

const (
	// maxEvents limits a history, which a node folds in memory and a function replays.
	maxEvents = 50_000
	// maxDue limits the operations that one change ends by the clock, so that it fits in a
	// transaction. The timer fires again at once for the rest.
	maxDue = 50
)

// snapshot is an execution at one revision. Neither it nor its messages ever change.
type snapshot struct {
	head *durablepb.Execution
	// operations are in the order of their start. The first is the execution itself.
	operations []*durablepb.Operation
}

// change is the next snapshot of an execution, and all that must commit with it. Its methods are the
// rules. They read no clock and do no I/O. After an error, the change must be discarded.
type change struct {
	snapshot
	before *durablepb.Execution
	now    int64 // in Unix milliseconds

	entries []*durablepb.Entry
	// heartbeat is the callback that got one. Heartbeats overwrite each other outside the history.
	heartbeat *durablepb.Operation
	// failure is why the change ends the execution.
	failure *Failure
	// enqueue adds the execution to the run queue.
	enqueue bool
	// settle, if set, ends the lease of the message that led to the change.
	settle *eventspb.Settle
}

// rule applies one request.
type rule func(*change) error

// decide returns what a request does to an execution at a time. maxBytes limits the history.
func decide(before snapshot, now int64, maxBytes uint64, apply rule) (*change, error) {
	c := &change{snapshot: snapshot{proto.CloneOf(before.head), slices.Clone(before.operations)}, before: before.head, now: now}
	c.advance()
	if err := apply(c); err != nil {
		return nil, err
	}
	if !c.ended() && len(c.entries) > 0 {
		c.enforceLimits(maxBytes)
	}
	if h := c.head; h.Status == Running && h.Runnable && !h.Queued {
		h.Queued = true
		c.enqueue = true
	}
	return c, nil
}

func (s snapshot) ended() bool { return s.head.GetEndMs() != 0 }

// find returns the index of an operation, or -1. Most updates are for recent ones.
func (s snapshot) find(id string) int {
	for i, op := range slices.Backward(s.operations) {
		if op.Id == id {
			return i
		}
	}
	return -1
}

// late reports whether the change only adds an outcome to an execution that had ended before.
func (c *change) late() bool {
	return c.ended() && c.before.GetEndMs() != 0 && c.head.Events == c.before.GetEvents()
}

// unfinished tells by ID whether an operation and all its contexts are still open. "" is the top level.
func (s snapshot) unfinished() map[string]bool {
	open := map[string]bool{"": true}
	for _, op := range s.operations {
		open[op.Id] = op.EndMs == 0 && open[op.ParentId]
	}
	return open
}

// edit replaces an operation with a copy that the caller may change, and must then record.
func (c *change) edit(i int) *durablepb.Operation {
	op := proto.CloneOf(c.operations[i])
	c.operations[i] = op
	return op
}

// record appends an entry to the history. Its time defaults to now.
func (c *change) record(e *durablepb.Entry) {
	c.head.Entries++
	e.TimeMs = cmp.Or(e.TimeMs, c.now)
	if e.Event != "" {
		c.head.Events++
		e.EventId = c.head.Events
	}
	if e.Operation != nil {
		e.Operation.Entry = c.head.Entries
		c.head.ProgressMs = c.now
		e.Operation.FirstEntry = cmp.Or(e.Operation.FirstEntry, e.Operation.Entry)
	}
	c.entries = append(c.entries, e)
}

// transition gives an operation the status Started or a final one, at the given time.
func (c *change) transition(op *durablepb.Operation, status string, at int64) {
	op.Status = status
	if status != Started {
		op.EndMs = at
		op.Held = ""
	}
	c.record(&durablepb.Entry{Event: eventName(op.Type, status), TimeMs: at, Operation: op})
}

// due returns when the clock changes an operation, or 0 for never.
func (s snapshot) due(op *durablepb.Operation) int64 {
	switch {
	case op.EndMs != 0:
		return 0
	case op.Held != "" && s.head.Invocation == nil:
		return op.StartMs
	case op.HeartbeatSeconds > 0:
		return earliest(op.DueMs, max(op.StartMs, op.HeartbeatMs)+1000*int64(op.HeartbeatSeconds))
	}
	return op.DueMs
}

// deadline returns when the execution times out, or 0 while a pause postpones that.
func (s snapshot) deadline() int64 {
	if s.head.GetPause().GetTimeoutPaused() {
		return 0
	}
	return s.head.GetDeadlineMs()
}

// timer returns when the clock next changes an open execution, or 0 for never.
func (s snapshot) timer() int64 {
	next := s.deadline()
	for _, op := range s.operations {
		next = earliest(next, s.due(op))
	}
	return next
}

// earliest returns the earlier of two times, where 0 means never.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// advance applies what the clock has done. Events get their due time, however late they are noticed.
func (c *change) advance() {
	if c.ended() {
		return
	}
	var due []int
	for i, op := range c.operations {
		if at := c.due(op); at != 0 && at <= earliest(c.now, c.deadline()) {
			due = append(due, i)
		}
	}
	slices.SortStableFunc(due, func(a, b int) int { return cmp.Compare(c.due(c.operations[a]), c.due(c.operations[b])) })
	for _, i := range due[:min(len(due), maxDue)] {
		c.expire(c.edit(i))
	}
	if at := c.deadline(); at != 0 && at <= c.now {
		c.end(TimedOut, at, nil, &Failure{Message: fmt.Sprintf("the execution timed out after %v; raise durable.timeout, or resume it", setting.Millis(c.head.TimeoutMs))})
	}
}

// expire changes an operation that is due.
func (c *change) expire(op *durablepb.Operation) {
	c.head.Runnable = true
	switch at := c.due(op); op.Type {
	case TypeWait:
		c.transition(op, Succeeded, at)
	case TypeStep:
		op.Status = Ready
		op.DueMs = 0
		c.record(&durablepb.Entry{Operation: op})
	case TypeCallback:
		why := &Failure{Type: "Callback.Heartbeat"}
		if at == op.DueMs {
			why.Type = "Callback.Timeout"
		}
		op.Error = why.payload()
		c.transition(op, TimedOut, at)
	case TypeInvoke:
		c.transition(op, op.Held, c.now)
	}
}

// end ends the execution, after which only a repair changes it.
func (c *change) end(status string, at int64, result *durablepb.Payload, why *Failure) {
	if trial := c.head.Trial; trial != nil {
		c.head.Version = trial.Version
		c.head.Trial = nil
		c.head.Refusal = clip("it has ended: "+cmp.Or(why.String(), status), maxReason)
	}
	op := c.edit(0)
	op.Result = result
	op.Error = why.payload()
	c.failure = why
	c.transition(op, status, at)
	c.head.Status = status
	c.head.EndMs = at
	c.head.Invocation = nil
	c.head.Pause = nil
}

// enforceLimits fails an execution whose history has grown too much. The change itself is kept, so
// that the history shows all that the function has done.
func (c *change) enforceLimits(maxBytes uint64) {
	why := &Failure{Type: "HistoryLimitExceeded"}
	switch size := c.head.Bytes + uint64(proto.Size(&durablepb.Record{Entries: c.entries})); {
	case size > maxBytes:
		why.Message = fmt.Sprintf("the history has %d bytes, and app %s allows %v; keep large results in a bucket, or run `covey app limits %[2]s --max-history SIZE`",
			size, c.head.App, setting.Bytes(maxBytes))
	case c.head.Events > maxEvents:
		why.Message = fmt.Sprintf("the history has more than %d events; divide the work among several executions", maxEvents)
	default:
		return
	}
	c.end(Failed, c.now, nil, why)
}
