package broker

import (
	"container/heap"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// The next message has the highest priority, and is of the group with the fewest running calls. Equal lines take turns. A turn makes
// one message ready, and passes those that cannot be delivered yet. See events/broker/DESIGN.md.

const (
	// scanBatch is the most messages per read, and scanBudget is how many are read before yielding to other work.
	scanBatch, scanBudget = 32, 2048
)

// pick is one pass that makes a queue's messages ready.
type pick struct {
	*leaseManager
	q   *queueState
	now time.Time
	// n is how many messages should be ready. With deep, that holds for each version.
	n    int
	deep bool
	// budget is how many more messages it may read. added and parked count those that it has made ready, and parked.
	budget, added, parked int
}

// fill makes n messages ready, if the queue has them. It reports whether it used up scanBudget first.
func (l *leaseManager) fill(q *queueState, n int, now time.Time) (early bool) {
	l.checkBarrier(q)
	if !l.findLines(q) { // the last one may have the highest priority
		return true
	}
	q.sortReady()
	q.admitNewcomers(n)
	if q.hasGroupLimits() {
		l.putBackLimited(q, now)
	}
	if len(q.awaited) > 0 {
		l.readyAwaited(q)
	}
	p := pick{leaseManager: l, q: q, now: now, n: n, budget: scanBudget}
	p.takeTurns()
	if p.added > 0 && q.ready[0].inputBytes > 0 && !q.hasGroupLimits() {
		p.n = max(n, scanBatch) // so that a node can get a message whose input it has
		p.takeTurns()
	}
	p.readyRetries()
	return p.budget <= 0
}

// putBackLimited returns the ready messages whose groups are at a limit to their lines.
func (l *leaseManager) putBackLimited(q *queueState, now time.Time) {
	var previous *readyMessage
	limited := false
	q.putBack(func(_ int, r *readyMessage) bool {
		if previous == nil || r.GetGroupId() != previous.GetGroupId() {
			limited = l.atLimit(q, r.GetGroupId(), now)
		}
		previous = r
		return limited
	})
}

// widen looks behind the ready messages, of which no node takes any now. It reports whether it has found
// further ones, and whether it used up scanBudget.
func (l *leaseManager) widen(q *queueState, now time.Time) (found, early bool) {
	p := pick{leaseManager: l, q: q, now: now, n: scanBatch, deep: q.policy.Mixed, budget: scanBudget}
	p.takeTurns()
	p.readyRetries()
	return p.added > 0, p.budget <= 0
}

// admitNewcomers undoes the turns that were taken in advance, if a line has joined since. The newcomer also goes
// before the line that was served last, so that it gets the next place beside a single large group. That line
// yields only once for each lease, so a stream of newcomers cannot starve it.
func (q *queueState) admitNewcomers(batch int) {
	if !q.joined {
		return
	}
	q.joined = false
	q.putBack(func(i int, _ *readyMessage) bool { return batch == 1 || i >= batch }) // a batch that fills would be reread for each newcomer
	if q.yielded {
		return
	}
	q.yielded = true
	yield := func(r *rotation) {
		if ln := r.lines[q.served]; ln != nil && ln.inRing() {
			q.toBack(ln)
		}
	}
	yield(&q.intake)
	for _, lane := range q.lanes {
		yield(&lane.parked)
	}
}

func (p *pick) takeTurns() {
	for p.budget > 0 {
		ln := p.nextLine()
		if ln == nil {
			return
		}
		p.takeTurn(ln)
	}
}

// nextLine returns the line whose turn it is, or nil if no further message is needed or left.
func (p *pick) nextLine() (next *line) {
	q := p.q
	for _, lane := range q.lanes {
		ln := p.firstWithin(&lane.parked)
		wanted := lane.ready == 0 || lane.ready < p.n && q.bytes < grantBytes
		if ln != nil && (wanted || p.outranks(ln)) && ln.before(next) {
			next = ln
		}
	}
	// If a parked line gets a turn, an earlier turn of the intake comes first.
	wanted := next != nil || p.deep || !q.full(p.n)
	if ln := p.firstWithin(&q.intake); ln != nil && (wanted || p.outranks(ln)) && ln.before(next) {
		return ln
	}
	return next
}

// firstWithin returns the first line of a rotation whose group is within its limits, or nil.
func (p *pick) firstWithin(r *rotation) *line {
	ln := r.first()
	for ln != nil && p.atLimit(p.q, ln.id.Group, p.now) {
		p.group(p.q, ln.id.Group).holdBack(ln)
		ln = r.first()
	}
	return ln
}

// outranks reports whether a line has a stronger claim than a message of the next batch.
func (p *pick) outranks(ln *line) bool {
	ready := p.q.ready
	return len(ready) > 0 && ln.claim().compare(ready[min(p.n, len(ready))-1].claim()) < 0
}

// takeTurn reads a line's messages until one is ready. A line that uses up the budget loses its turn,
// so that a million delayed messages hold up no other group.
func (p *pick) takeTurn(ln *line) {
	taken := false
	for !taken && p.budget > 0 && len(ln.seqs) > 0 {
		p.budget--
		s, err := p.store.Message(p.q.name, heap.Pop(&ln.seqs).(uint64))
		p.report(err)
		taken = s != nil && p.take(ln, s)
	}
	// A line without rivals gets all turns, so it may as well read ahead.
	alone := ln.ring().Len() == 1 && !p.q.hasParked()
	size := 1
	for !taken && p.budget > 0 && ln.more {
		if alone {
			size = scanBatch
		}
		messages, more := p.readLine(ln, size)
		if len(messages) == 0 && more {
			p.q.waitAtBarrier(ln)
			return
		}
		p.budget -= max(len(messages), 1)
		for len(messages) > 0 && (alone || !taken) {
			ln.cursor = messages[0].GetSeq()
			taken = p.take(ln, messages[0]) || taken
			messages = messages[1:]
		}
		ln.more = more || len(messages) > 0
		size = min(2*size, scanBatch)
	}
	p.q.endTurn(ln)
}

func (q *queueState) hasParked() bool {
	for _, lane := range q.lanes {
		if lane.parked.first() != nil {
			return true
		}
	}
	return false
}

// readLine returns the messages after a line's cursor, up to the queue's barrier. It reports whether there are more.
func (p *pick) readLine(ln *line, size int) (_ []*eventspb.Stored, more bool) {
	q := p.q
	page, err := p.store.ReadLine(q.name, ln.id, ln.cursor, size)
	p.report(err)
	if q.barrier == 0 {
		q.barrier = page.Barrier
	}
	behind := func(s *eventspb.Stored) bool { return q.barrier != 0 && s.GetSeq() > q.barrier }
	if i := slices.IndexFunc(page.Messages, behind); i >= 0 { // the barrier is settled, but checkBarrier has not let it go yet
		return page.Messages[:i], true
	}
	return page.Messages, page.More
}

// take decides what becomes of a message that a line has read. It reports whether that has used the line's turn.
func (p *pick) take(ln *line, s *eventspb.Stored) bool {
	q := p.q
	if !p.deliverable(q, s, p.now) {
		return false
	}
	r := &readyMessage{Stored: s, Placement: q.placement(s), from: ln.in, ticket: ln.ticket}
	if ln.in == &q.intake {
		lane := q.lane(r.Version)
		if q.policy.Serve && isRetry(s) {
			q.setAside(&lane.retries, s)
			return false
		}
		crowded := q.policy.Mixed && lane.ready >= max(p.n, scanBatch)
		if crowded || lane.parked.lines[store.LineOf(s)] != nil {
			q.setAside(&lane.parked, s)
			p.parked++
			return p.parked%scanBatch == 0 // the message gets its turn in the lane, and the next one may have another version
		}
	}
	p.addReady(q, r, q.policy.Serve && isRetry(s))
	p.added++
	return true
}

// deliverable reports whether a message can be delivered now. Skipped messages are
// rescanned by releaseDelayed, unblock, checkBarrier, endReservation and onApplied.
func (l *leaseManager) deliverable(q *queueState, s *eventspb.Stored, now time.Time) bool {
	if !l.mayLease(q, s, now) {
		return false
	}
	if slices.ContainsFunc(q.ready, func(r *readyMessage) bool { return r.GetSeq() == s.GetSeq() }) {
		return false
	}
	if q.barrier != 0 && !l.clearsBarrier(q, s.GetSeq()) {
		return false
	}
	key := s.GetMessage().GetKey()
	if key == "" {
		return true
	}
	q.keyed = true
	if q.busyKeys[key] > 0 {
		return false
	}
	head, ok, err := l.store.Head(q.name, key)
	l.report(err)
	return ok && head == s.GetSeq()
}

// mayLease is the part of deliverable that also applies to a message which follows another with its key into a batch.
func (l *leaseManager) mayLease(q *queueState, s *eventspb.Stored, now time.Time) bool {
	taken := q.leases[s.GetSeq()] != nil || s.GetMark() != nil
	if taken || s.GetDueMs() > now.UnixMilli() || q.withhold(s) {
		return false
	}
	if l.quarantined(q, s) {
		q.skipped = true
		return false
	}
	if s.GetReplaceKey() == "" {
		return true
	}
	sharing, err := l.store.WithReplaceKey(q.name, s.GetReplaceKey()) // it waits for the one that it has superseded
	l.report(err)
	return len(sharing) > 0 && sharing[0] == s.GetSeq()
}
