package invoke

import (
	"sync"

	"github.com/covey-dev/covey/node/client/wire"
)

// OutcomeStatus is the outcome of an HTTP request that the function answered with 500 or more.
const OutcomeStatus = "http_error"

// maxRecordedPath limits the path in a record.
const maxRecordedPath = 200

// Records keeps this node's latest invocations in a ring buffer. It is safe for
// concurrent use.
type Records struct {
	mu   sync.Mutex
	ring []wire.Record  // guarded by mu; oldest is overwritten first
	next int            // guarded by mu; where the next record goes
	byID map[string]int // guarded by mu; maps a request id to its index in ring
}

// NewRecords returns a ring of n records; n must be positive.
func NewRecords(n int) *Records {
	return &Records{ring: make([]wire.Record, 0, n), byID: make(map[string]int, n)}
}

// Add stores r, evicting the oldest record if the ring is full. It shadows earlier
// records with the same id.
func (rs *Records) Add(r wire.Record) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	at := rs.next
	if len(rs.ring) < cap(rs.ring) {
		rs.ring = append(rs.ring, r)
	} else {
		if old := rs.ring[at].RequestID; rs.byID[old] == at {
			delete(rs.byID, old)
		}
		rs.ring[at] = r
	}
	rs.byID[r.RequestID] = at
	rs.next = (at + 1) % cap(rs.ring)
}

// Find returns the newest record with the given request id.
func (rs *Records) Find(id string) (wire.Record, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	at, ok := rs.byID[id]
	if !ok {
		return wire.Record{}, false
	}
	return rs.ring[at], true
}

// Latest returns up to limit records that match, the last to finish first.
func (rs *Records) Latest(limit int, match func(*wire.Record) bool) (found []wire.Record) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for i, n := 1, len(rs.ring); i <= n && len(found) < limit; i++ {
		if r := &rs.ring[(rs.next-i+n)%n]; match(r) {
			found = append(found, *r)
		}
	}
	return found
}

// fail changes the newest record with the given request id from a success into a failure, and returns it.
// It reports false if that record is not a success of the app.
func (rs *Records) fail(app, id, reason string) (wire.Record, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	at, ok := rs.byID[id]
	if !ok || rs.ring[at].App != app || rs.ring[at].Outcome != "ok" {
		return wire.Record{}, false
	}
	rs.ring[at].Outcome = "error"
	rs.ring[at].Error = reason
	return rs.ring[at], true
}

// RecordFailure corrects the record of an event's call that has failed after its function succeeded, and
// adds it to the failed calls. It does nothing if newer calls have evicted the record. The function's
// counters stay as they are, because the function is not at fault.
func (p *Path) RecordFailure(app, requestID, reason string) {
	rec, changed := p.cfg.Records.fail(app, requestID, reason)
	if changed && p.cfg.Notable != nil {
		p.cfg.Notable(rec, true)
	}
}
