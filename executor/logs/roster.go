package logs

import (
	"maps"
	"slices"
	"sync"
)

// maxEnded is how many finished calls a roster collects before their output is read
// and they are forgotten.
const maxEnded = 256

// roster lists the calls of one instance. A function names request ids in its log lines
// and host calls, and the node believes only the ones on the roster.
type roster struct {
	mu      sync.Mutex
	running map[string]rosterEntry // guarded by mu
	ended   []endedCall            // guarded by mu; calls whose output may be unread
	latest  Lineage                // guarded by mu; of the newest call
	used    bool                   // guarded by mu; the instance has had a call
	// owner is the call that plain output belongs to. It is empty if calls have
	// overlapped since the instance was last idle.
	owner string // guarded by mu
}

// Lineage is what the calls and events that a call causes inherit from it.
type Lineage struct {
	// Task is the one that the call runs. It is empty if several calls could be meant.
	Task  string
	Trace string
	// Depth counts the invocations that led to the call.
	Depth uint8
	// Backlog means that no client waits for it.
	Backlog bool
	// Queue has delivered the call, whose ID is RequestID. Both are empty if it is synchronous, or if several calls could be meant.
	Queue, RequestID string
	// Group is the one that its submissions inherit. It is empty in the same cases.
	Group string
}

// join returns the lineage of something that either call may have caused. The greater depth keeps a function from
// escaping loop detection, and a client's priority keeps a client from waiting behind a backlog.
func (l Lineage) join(other Lineage) Lineage {
	return Lineage{Trace: other.Trace, Depth: max(l.Depth, other.Depth), Backlog: l.Backlog && other.Backlog}
}

// rosterEntry describes the running calls with one id. Callers may choose ids, so there
// can be several.
type rosterEntry struct {
	calls int
	Lineage
}

type endedCall struct{ id, trace, task string }

// pending reports whether the instance is idle, how many calls have ended, and whether
// the output must be read before another call begins.
func (r *roster) pending() (idle bool, ended int, read bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	idle = len(r.running) == 0
	return idle, len(r.ended), idle || r.owner != "" || len(r.ended) >= maxEnded
}

// begin adds a call, and forgets the given number of ended calls.
func (r *roster) begin(id string, of Lineage, alone bool, forget int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running == nil {
		r.running = map[string]rosterEntry{}
	}
	r.latest = of
	entry, shared := r.running[id]
	if shared {
		of = entry.join(of)
	}
	r.running[id] = rosterEntry{calls: entry.calls + 1, Lineage: of}
	r.ended = slices.Delete(r.ended, 0, forget)
	r.used = true
	r.owner = ""
	if alone {
		r.owner = id
	}
}

func (r *roster) end(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	entry := r.running[id]
	r.ended = append(r.ended, endedCall{id, entry.Trace, entry.Task})
	if entry.calls > 1 {
		entry.calls--
		r.running[id] = entry
		return
	}
	delete(r.running, id)
}

// current returns the owner of plain output, and whether the instance has had a call.
func (r *roster) current() (owner string, used bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.owner, r.used
}

// count returns the number of running calls.
func (r *roster) count() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, entry := range r.running {
		n += entry.calls
	}
	return n
}

// ids returns the request ids of the running calls.
func (r *roster) ids() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.running))
}

// has reports whether unread output may come from the given call.
func (r *roster) has(id string) bool {
	_, ok := r.find(id)
	return ok
}

// find returns the trace and the task of a call that may have unread output.
func (r *roster) find(id string) (_ Lineage, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if entry, ok := r.running[id]; ok {
		return entry.Lineage, true
	}
	for _, call := range slices.Backward(r.ended) {
		if call.id == id {
			return Lineage{Trace: call.trace, Task: call.task}, true
		}
	}
	return Lineage{}, false
}

// lineage returns that of a running call. Any other id gets that of all calls that could apply, so a
// function gains nothing by inventing one. Its trace is empty if calls overlap.
func (r *roster) lineage(id string) Lineage {
	r.mu.Lock()
	defer r.mu.Unlock()
	if entry, ok := r.running[id]; ok {
		return entry.Lineage
	}
	all := r.latest.join(r.latest)                  // it has ended, unless it is the owner
	all.Backlog = all.Backlog || len(r.running) > 0 // a call that has ended waits for nothing
	for _, entry := range r.running {
		all = all.join(entry.Lineage)
	}
	owner := r.running[r.owner]
	all.Trace = owner.Trace
	if id == "" {
		all.Task = owner.Task
		all.Queue = owner.Queue
		all.Group = owner.Group
		all.RequestID = owner.RequestID
	}
	return all
}
