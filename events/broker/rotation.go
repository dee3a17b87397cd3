package broker

import (
	"cmp"
	"container/heap"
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
	// running counts its group's running calls, and ticket is lower for an earlier turn. Both also compare lines of different rotations.
	running int
	ticket  uint64
	// index is its place in its ring, or -1.
	index int
	// limited means that it has left its ring until its group is below its limits.
	limited bool
}

// rotation gives lines their turns: the highest priority first, then the group with the fewest running calls, and then
// round-robin. The zero value is empty.
type rotation struct {
	lines map[store.Line]*line
	rings [len(events.Priorities)]ring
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
		ln = &line{id: id, in: r, index: -1}
		r.lines[id] = ln
	}
	return ln
}

// first returns the line whose turn it is, or nil.
func (r *rotation) first() *line {
	for i := range r.rings {
		if len(r.rings[i]) > 0 {
			return r.rings[i][0]
		}
	}
	return nil
}

// recount moves a group's lines to their places for a new number of running calls.
func (r *rotation) recount(group uint64, running int) {
	for i, priority := range events.Priorities {
		if len(r.rings[i]) == 0 {
			continue
		}
		if ln := r.lines[store.Line{Group: group, Priority: priority}]; ln != nil && ln.inRing() {
			ln.running = running
			heap.Fix(ln.ring(), ln.index)
		}
	}
}

func (ln *line) ring() *ring  { return &ln.in.rings[rank(ln.id.Priority)] }
func (ln *line) inRing() bool { return ln.index >= 0 }

// claim is what decides between two lines or messages, before their turns do.
type claim struct{ rank, running int }

func (c claim) compare(other claim) int {
	return cmp.Or(cmp.Compare(c.rank, other.rank), cmp.Compare(c.running, other.running))
}

func (ln *line) claim() claim        { return claim{rank(ln.id.Priority), ln.running} }
func (r *readyMessage) claim() claim { return claim{rank(r.GetPriority()), r.running} }

// before reports whether the line's turn comes before that of another, which may be nil.
func (ln *line) before(other *line) bool {
	return other == nil || cmp.Or(ln.claim().compare(other.claim()), cmp.Compare(ln.ticket, other.ticket)) < 0
}

// giveTicket puts a line into its ring, or moves it there.
func (q *queueState) giveTicket(ln *line, ticket uint64) {
	ln.ticket = ticket
	if ln.inRing() {
		heap.Fix(ln.ring(), ln.index)
		return
	}
	ln.running = q.runningIn(ln.id.Group)
	heap.Push(ln.ring(), ln)
}

// toBack puts a line behind all others with its claim.
func (q *queueState) toBack(ln *line) {
	q.tickets++
	q.giveTicket(ln, q.tickets)
}

// leave takes the line out of its ring.
func (ln *line) leave() {
	if ln.inRing() {
		heap.Remove(ln.ring(), ln.index)
	}
}

// endTurn moves a line to the back, or forgets it if it is empty.
func (q *queueState) endTurn(ln *line) {
	if len(ln.seqs) > 0 || ln.more {
		q.toBack(ln)
		return
	}
	ln.leave()
	if ln.id != (store.Line{}) || ln.cursor == 0 { // the plain line is refilled all the time, and its cursor saves rereading
		delete(ln.in.lines, ln.id)
	}
}

// ring is a min-heap of the lines of one priority, by their turns.
type ring []*line

// Len implements heap.Interface.
func (h ring) Len() int { return len(h) }

// Less implements heap.Interface.
func (h ring) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].running, h[j].running), cmp.Compare(h[i].ticket, h[j].ticket)) < 0
}

// Swap implements heap.Interface.
func (h ring) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *ring) Push(x any) {
	ln := x.(*line)
	ln.index = len(*h)
	*h = append(*h, ln)
}

// Pop implements heap.Interface.
func (h *ring) Pop() any {
	last := len(*h) - 1
	ln := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	ln.index = -1
	return ln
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
