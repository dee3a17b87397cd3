package broker

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
)

// Purges and replacing appends remove only messages that are not leased, but the store does not know the leases.
// So the leader writes them into the transaction, and withholds the other candidates until it has been applied.

// reservationKey selects one message, or those with a replace key.
type reservationKey struct {
	seq        uint64
	replaceKey string
}

// reservation keeps messages from being leased while transactions that may remove them are in progress.
type reservation struct {
	holders int
	// passed holds the messages that it has withheld.
	passed []uint64
}

// withhold reports whether a message is reserved. If so, it is rescanned when the reservation ends.
func (q *queueState) withhold(s *eventspb.Stored) bool {
	if len(q.reserved) == 0 {
		return false
	}
	for _, key := range [...]reservationKey{{seq: s.GetSeq()}, {replaceKey: s.GetReplaceKey()}} {
		if r := q.reserved[key]; r != nil {
			r.passed = append(r.passed, s.GetSeq())
			return true
		}
	}
	return false
}

func (l *leaseManager) endReservation(q *queueState, key reservationKey) {
	r := q.reserved[key]
	r.holders--
	if r.holders > 0 {
		return
	}
	delete(q.reserved, key)
	for _, seq := range r.passed {
		l.rescan(q, seq)
	}
}

// removal holds what one transaction has reserved or paused. Only the lease manager's goroutine uses it.
type removal struct {
	*leaseManager
	keys   map[*queueState][]reservationKey
	paused []*queueState
}

func (r *removal) reserve(q *queueState, key reservationKey) {
	if q.reserved[key] == nil {
		q.reserved[key] = new(reservation)
	}
	q.reserved[key].holders++
	r.keys[q] = append(r.keys[q], key)
}

// purge returns a purge that keeps the leased messages, or marks them if it cancels.
func (r *removal) purge(p *eventspb.Purge) *eventspb.Purge {
	if p.GetDead() {
		return p
	}
	q := r.queue(p.GetQueue())
	if len(p.GetSeqs()) == 0 {
		q.paused++
		r.paused = append(r.paused, q)
		return &eventspb.Purge{Queue: q.name, Except: slices.Collect(maps.Keys(q.leases))}
	}
	// An empty list means all, so start with sequence number 0, which never exists.
	own := &eventspb.Purge{Queue: q.name, Seqs: []uint64{0}, Result: p.GetResult(), Cancel: p.GetCancel()}
	for _, seq := range p.GetSeqs() {
		leased := q.leases[seq] != nil
		if seq == 0 || leased && !p.GetCancel() {
			continue
		}
		own.Seqs = append(own.Seqs, seq)
		r.reserve(q, reservationKey{seq: seq}) // a lease may end before the transaction is applied
		if leased {
			own.Except = append(own.Except, seq)
		} else {
			r.keepQuarantine(q, seq, "")
		}
	}
	return own
}

// replace returns an append that replaces no leased message.
func (r *removal) replace(a *eventspb.Append) *eventspb.Append {
	if a.GetReplace() == nil {
		return a
	}
	q := r.queue(a.GetQueue())
	own := proto.CloneOf(a)
	own.Replace = &eventspb.Replace{Result: a.GetReplace().GetResult(), Supersede: a.GetReplace().GetSupersede()}
	r.reserve(q, reservationKey{replaceKey: a.GetDedup()})
	original, err := r.store.Original(q.name, a.GetDedup())
	r.report(err)
	if original != 0 {
		r.reserve(q, reservationKey{seq: original})
	}
	if q.leases[original] == nil {
		own.Replace.Original = original
	}
	sharing, err := r.store.WithReplaceKey(q.name, a.GetDedup())
	r.report(err)
	for _, seq := range append(sharing, original) {
		if q.leases[seq] == nil {
			r.keepQuarantine(q, seq, a.GetDedup())
		} else {
			own.Replace.Except = append(own.Replace.Except, seq)
		}
	}
	return own
}

func (r *removal) end() {
	for _, q := range r.paused {
		q.paused--
		r.activate(q)
	}
	for q, keys := range r.keys {
		for _, key := range keys {
			r.endReservation(q, key)
		}
	}
}

func replaces(txn *eventspb.Txn) bool {
	return slices.ContainsFunc(txn.GetAppends(), func(a *eventspb.Append) bool { return a.GetReplace() != nil })
}

// prepareRemoval changes txn so that it removes no leased message. Until done is called, no other message that it may remove is leased.
func (l *leader) prepareRemoval(ctx context.Context, txn *eventspb.Txn) (done func(), err error) {
	cancelsCalls := slices.ContainsFunc(txn.GetPurges(), func(p *eventspb.Purge) bool { return p.GetResult() != nil })
	if cancelsCalls || replaces(txn) { // a new leader would take a running call for a waiting one
		if err := l.awaitReports(ctx); err != nil {
			return nil, err
		}
	}
	r := &removal{leaseManager: l.leases, keys: map[*queueState][]reservationKey{}}
	done = func() { l.leases.post(r.end) }
	purges, appends := slices.Clone(txn.GetPurges()), slices.Clone(txn.GetAppends())
	err = l.leases.do(ctx, func() {
		for i, p := range purges {
			purges[i] = r.purge(p)
		}
		for i, a := range appends {
			appends[i] = r.replace(a)
		}
		for q := range r.keys {
			for i := len(q.ready) - 1; i >= 0; i-- {
				if q.withhold(q.ready[i].Stored) {
					q.removeReady(i)
				}
			}
		}
	})
	if err != nil {
		done() // the posted function may still run
		return nil, unavailable(err)
	}
	txn.Purges = purges
	txn.Appends = appends
	return done, nil
}
