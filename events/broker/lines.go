package broker

import (
	"container/heap"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// This file brings messages into their lines, and pick.go takes them out in turns.

// waitingRoom holds what the leader knows of a queue's messages that have no lease. It reads them on demand, so
// a long queue takes a cursor for each line, and at most eight bytes for each message.
type waitingRoom struct {
	// intake has the lines that read from the store. Each lane has two further rotations, for messages that were read and set aside.
	intake rotation
	// searching means that the store may have lines that intake lacks, after the line searched.
	searching bool
	searched  store.Line
	// ready holds the deliverable messages whose turn has come, by their claims. It has at most one for each key.
	ready []*readyMessage
	bytes int // total size of ready
	// tickets is the latest line.ticket.
	tickets uint64
	// served is the line of the latest lease. yielded means that it has since let a newcomer go first.
	served  store.Line
	yielded bool
	// joined means that a line has entered its ring, whose turn may come before those of the ready messages.
	joined bool
	// recounted means that a group's number of running calls has changed since ready was sorted.
	recounted bool
	// barrier is the first live barrier, or 0. No cursor passes it, and atBarrier holds the lines that wait for that.
	barrier   uint64
	atBarrier map[*line]bool
}

// enter puts a line at the back of its ring, unless it is there already or its group is at a limit.
func (q *queueState) enter(ln *line) {
	if ln.inRing() || ln.limited {
		return
	}
	q.toBack(ln)
	othersReady := len(q.ready) > 0 && store.LineOf(q.ready[len(q.ready)-1].Stored) != ln.id
	q.joined = q.joined || ln.id != q.served || othersReady
}

// setAside puts a message that was read into its line of a lane's rotation.
func (q *queueState) setAside(r *rotation, s *eventspb.Stored) {
	ln := r.line(store.LineOf(s))
	heap.Push(&ln.seqs, s.GetSeq())
	if !ln.inRing() && !ln.limited {
		q.toBack(ln)
	}
}

// readFrom makes a line read its messages after a sequence number.
func (q *queueState) readFrom(id store.Line, after uint64) {
	ln := q.intake.line(id)
	ln.cursor = after
	ln.more = true
	q.enter(ln)
}

// recount reorders a group's lines for a new number of running calls.
func (q *queueState) recount(group uint64, running int) {
	q.intake.recount(group, running)
	for _, lane := range q.lanes {
		lane.parked.recount(group, running)
		lane.retries.recount(group, running)
	}
	q.recounted = true
}

// sortReady restores the order of the ready messages after a recount.
func (q *queueState) sortReady() {
	if !q.recounted {
		return
	}
	q.recounted = false
	for _, r := range q.ready {
		r.running = q.runningIn(r.GetGroupId())
	}
	byClaim := func(a, b *readyMessage) int { return a.claim().compare(b.claim()) }
	if !slices.IsSortedFunc(q.ready, byClaim) {
		slices.SortStableFunc(q.ready, byClaim)
	}
}

// arrived records that a line has new messages.
func (l *leaseManager) arrived(a *eventspb.Arrival) {
	q := l.queue(a.GetQueue())
	ln := q.intake.line(store.Line{Group: a.GetGroupId(), Priority: a.GetPriority()})
	if !ln.more {
		q.readFrom(ln.id, max(ln.cursor, a.GetSeq()-1, l.firstDeliverable(q)-1))
	}
	l.activate(q)
}

// rescan schedules a message to be checked again: it became due, an attempt failed, or its key was unblocked.
func (l *leaseManager) rescan(q *queueState, seq uint64) {
	l.activate(q)
	if seq < l.firstDeliverable(q) {
		return
	}
	id, ok, err := l.store.FindLine(q.name, seq)
	l.report(err)
	if !ok {
		return
	}
	if ln := q.intake.line(id); !ln.more || seq <= ln.cursor {
		heap.Push(&ln.seqs, seq)
		q.enter(ln)
	}
}

// restart rescans the queue from the first message that may be delivered.
func (l *leaseManager) restart(q *queueState) {
	q.waitingRoom = waitingRoom{searching: true, barrier: l.firstBarrier(q.name)}
	for _, lane := range q.lanes {
		lane.ready = 0
		lane.parked = rotation{}
		lane.retries = rotation{}
	}
	for _, g := range q.groups {
		g.lines = nil
	}
	q.limitedLines = 0
	q.readFrom(store.Line{}, l.firstDeliverable(q)-1)
	l.activate(q)
}

// findLines takes one step of the search for a restarted queue's lines. It reports whether the search is complete.
func (l *leaseManager) findLines(q *queueState) bool {
	if !q.searching {
		return true
	}
	found, err := l.store.Lines(q.name, q.searched, scanBudget)
	l.report(err)
	for _, id := range found {
		q.readFrom(id, l.firstDeliverable(q)-1)
		q.searched = id
	}
	q.searching = len(found) == scanBudget
	return !q.searching
}

// placeAgain finds the versions of the messages that were read, because an alias may have moved.
func (q *queueState) placeAgain() {
	for _, g := range q.groups {
		g.resume() // the limits may have changed too
	}
	for _, lane := range q.lanes {
		lane.ready = 0
		for _, r := range []*rotation{&lane.parked, &lane.retries} {
			for id, aside := range r.lines {
				ln := q.intake.line(id)
				ln.seqs = append(ln.seqs, aside.seqs...)
				heap.Init(&ln.seqs)
				q.enter(ln)
			}
			*r = rotation{}
		}
	}
	for _, r := range q.ready {
		r.Placement = q.placement(r.Stored)
		r.from = &q.intake
		q.lane(r.Version).ready++
	}
}

// addReady makes a message ready, behind those with its claim, or before them if it is first.
func (l *leaseManager) addReady(q *queueState, r *readyMessage, first bool) {
	l.locate(r)
	r.running = q.runningIn(r.GetGroupId())
	passes := func(other *readyMessage) bool {
		order := r.claim().compare(other.claim())
		return order < 0 || order == 0 && first
	}
	i := len(q.ready)
	for i > 0 && passes(q.ready[i-1]) {
		i--
	}
	q.ready = slices.Insert(q.ready, i, r)
	q.bytes += proto.Size(r.GetMessage())
	q.lane(r.Version).ready++
}

func (q *queueState) removeReady(i int) {
	q.bytes -= proto.Size(q.ready[i].GetMessage())
	q.lane(q.ready[i].Version).ready--
	if i > 0 {
		q.ready = slices.Delete(q.ready, i, i+1)
		return
	}
	q.ready[0] = nil
	q.ready = q.ready[1:] // a large batch would move the rest for each message
}

// forget removes a message from the ready list.
func (q *queueState) forget(seq uint64) {
	if i := slices.IndexFunc(q.ready, func(r *readyMessage) bool { return r.GetSeq() == seq }); i >= 0 {
		q.removeReady(i)
	}
}

// putBack returns the selected ready messages to their lines, which get their turns back.
func (q *queueState) putBack(selected func(i int, r *readyMessage) bool) {
	for i := len(q.ready) - 1; i >= 0; i-- {
		r := q.ready[i]
		if !selected(i, r) {
			continue
		}
		q.removeReady(i)
		to := r.from
		if to == &q.intake && len(q.lanes) > 1 { // if no node takes its version, it would use up its line's turn again and again
			to = &q.lane(r.Version).parked
		}
		ln := to.line(store.LineOf(r.Stored))
		heap.Push(&ln.seqs, r.GetSeq())
		if !ln.limited {
			q.giveTicket(ln, r.ticket)
		}
	}
}

// full reports whether there is enough for a batch of n.
func (w *waitingRoom) full(n int) bool { return len(w.ready) >= n || w.bytes >= grantBytes }

// mayHaveMessages reports whether the queue may be deliverable without a further change.
func (q *queueState) mayHaveMessages() bool {
	for _, lane := range q.lanes {
		if lane.parked.first() != nil || lane.retries.first() != nil {
			return true
		}
	}
	return q.searching || len(q.ready) > 0 || q.intake.first() != nil
}
