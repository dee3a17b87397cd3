package executor

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// A function's tasks share its places, so calls that wait for other calls could hold them all. The function is then
// stalled, and lends one further place to a task that has no waiting call. See events/DESIGN.md.

// awaitingCall is a running call with so many host calls that wait for other calls.
type awaitingCall struct {
	task  string
	waits int
}

// awaitsCalls reports whether a host call may last until other calls have ended.
func awaitsCalls(call *plugins.HostCall) bool {
	return call.Op == frame.OpInvoke || call.Attributes.Get(frame.OptionWait) != ""
}

// awaitCalls notes that a task's call waits for others, until done is called.
func (l *functionLimiter) awaitCalls(requestID, task string) (done func()) {
	count := func(n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.awaiting == nil {
			l.awaiting = map[string]awaitingCall{}
		}
		l.awaiting[requestID] = awaitingCall{task, l.awaiting[requestID].waits + n}
		if l.awaiting[requestID].waits == 0 {
			delete(l.awaiting, requestID)
		}
	}
	count(1)
	l.serve()
	return func() { count(-1) }
}

// stalledLocked returns the tasks of the running calls if all of those wait, and otherwise nil.
func (l *functionLimiter) stalledLocked() (tasks []string) {
	if len(l.awaiting) < int(l.running.Load()) {
		return nil
	}
	for _, call := range l.awaiting {
		if !slices.Contains(tasks, call.task) {
			tasks = append(tasks, call.task)
		}
	}
	return tasks
}

// lendsLocked reports whether a task's call may begin beyond the limits.
func (l *functionLimiter) lendsLocked(task string) bool {
	stalled := l.stalledLocked()
	return stalled != nil && !slices.Contains(stalled, task)
}

// lendLocked admits the first queued call that may begin beyond the limits.
func (l *functionLimiter) lendLocked() {
	stalled := l.stalledLocked()
	if stalled == nil {
		return
	}
	if i := slices.IndexFunc(l.queue, func(c queuedCall) bool { return !slices.Contains(stalled, c.task) }); i >= 0 {
		l.running.Add(1)
		l.queue[i].turn <- nil
		l.queue = slices.Delete(l.queue, i, i+1)
	}
}

// Stalled returns the tasks of a function's running calls if all of those wait for other calls, and otherwise nil.
func (e *Executor) Stalled(key Key) []string {
	l := e.functionLimiters.of(e, key)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stalledLocked()
}

// Borrow grants a task's place at once if its function is stalled by other tasks.
func (pl *Place) Borrow(task string) {
	p := pl.pool
	if stalled := p.e.Stalled(p.key); stalled == nil || slices.Contains(stalled, task) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.core.Lend(time.Now(), &pl.core) {
		close(pl.ready)
	}
}
