package broker

import (
	"container/heap"
	"container/list"
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// line holds messages of one queue that have the same group and priority.
type line struct {
	id store.Line
	in *rotation
	// seqs holds messages that may be deliverable. They go before those after the cursor.
	seqs seqHeap
	// cursor is the last message that was read from the store, and more means that there may be messages after it.
	// Only the lines of queueState.intake use them.
	cursor uint64
	more   bool
	// at is its place in its ring, or nil. Lower tickets are nearer the front, which also compares lines of different rotations.
	at     *list.Element
	ticket uint64
	// limited means that it has left its ring until its group is below its limits.
	limited bool
}

// rotation gives lines their turns: the highest priority first, and round-robin within it. Each operation takes
// constant time. The zero value is empty.
type rotation struct {
	lines map[store.Line]*line
	rings [len(events.Priorities)]list.List
}

// rank returns 0 for the highest priority, and higher numbers for the lower ones.
func rank(p eventspb.Priority) int { return slices.Index(events.Priorities[:], p) }

// line returns a line, creating it outside its ring if necessary.
func (r *rotation) line(id store.Line) *line {
	ln := r.lines[id]
	if ln == nil {
		if r.lines == nil {
			r.lines = map[store.Line]*line{}
		}
		ln = &line{id: id, in: r}
		r.lines[id] = ln
	}
	return ln
}

// first returns the line whose turn it is, or nil.
func (r *rotation) first() *line {
	for i := range r.rings {
		if e := r.rings[i].Front(); e != nil {
			return e.Value.(*line)
		}
	}
	return nil
}

func (ln *line) ring() *list.List { return &ln.in.rings[rank(ln.id.Priority)] }

// before reports whether the line's turn comes before that of another, which may be nil.
func (ln *line) before(other *line) bool {
	if other == nil {
		return true
	}
	if ln.id.Priority != other.id.Priority {
		return rank(ln.id.Priority) < rank(other.id.Priority)
	}
	return ln.ticket < other.ticket
}

// toBack puts the line at the back of its ring, with a ticket that is higher than all others.
func (ln *line) toBack(ticket uint64) {
	ln.ticket = ticket
	if ln.at == nil {
		ln.at = ln.ring().PushBack(ln)
	} else {
		ln.ring().MoveToBack(ln.at)
	}
}

// toFront gives the line back the turn that it had with a ticket.
func (ln *line) toFront(ticket uint64) {
	ln.toBack(ticket)
	ln.ring().MoveToFront(ln.at)
}

// leave takes the line out of its ring.
func (ln *line) leave() {
	if ln.at != nil {
		ln.ring().Remove(ln.at)
		ln.at = nil
	}
}

// endTurn moves the line to the back of its ring, or forgets it if it is empty.
func (ln *line) endTurn(ticket uint64) {
	if len(ln.seqs) > 0 || ln.more {
		ln.toBack(ticket)
		return
	}
	ln.leave()
	if ln.id != (store.Line{}) || ln.cursor == 0 { // the plain line is refilled all the time, and its cursor saves rereading
		delete(ln.in.lines, ln.id)
	}
}

// seqHeap is a min-heap of sequence numbers.
type seqHeap []uint64

var _ heap.Interface = (*seqHeap)(nil)

// Len implements heap.Interface.
func (h seqHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h seqHeap) Less(i, j int) bool { return h[i] < h[j] }

// Swap implements heap.Interface.
func (h seqHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *seqHeap) Push(x any) { *h = append(*h, x.(uint64)) }

// Pop implements heap.Interface.
func (h *seqHeap) Pop() any {
	old := *h
	seq := old[len(old)-1]
	*h = old[:len(old)-1]
	return seq
}
