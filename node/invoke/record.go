package invoke

import (
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
)

// OutcomeStatus is the outcome of an HTTP request that the function answered with 500 or more.
const OutcomeStatus = "http_error"

// maxRecordedPath limits the path in a record.
const maxRecordedPath = 200

// Record describes an invocation for `covey invocation show`: where it ran and why, whether it
// was cold, and how long each step took.
type Record struct {
	RequestID string `json:"request_id"`
	App       string `json:"app"`
	Function  string `json:"function"`
	Version   uint64 `json:"version"`
	Caller    string `json:"caller,omitempty"`
	// Queue is the queue that the call came from. Earlier counts its previous
	// deliveries on any node.
	Queue   string `json:"queue,omitempty"`
	Earlier uint32 `json:"earlier_attempts,omitempty"`
	// Method, Path and Status are set for an HTTP request. Path lacks the query.
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
	Status int    `json:"status,omitempty"`
	// Keyed is set if the call had a key. The key is not stored, because it may contain
	// personal data.
	Keyed    bool            `json:"keyed,omitempty"`
	Entry    state.NodeID    `json:"entry_node"`
	Start    time.Time       `json:"start"`
	Took     time.Duration   `json:"took_ns"`
	Outcome  string          `json:"outcome"`
	Error    string          `json:"error,omitempty"`
	BytesIn  int64           `json:"bytes_in"`
	BytesOut int64           `json:"bytes_out"`
	Attempts []AttemptRecord `json:"attempts"`
	Usage    plugins.Usage   `json:"usage"`
}

// AttemptRecord describes one attempt on one node.
type AttemptRecord struct {
	Node state.NodeID `json:"node"`
	// Reason says why the scheduler chose that node.
	Reason string `json:"reason"`
	Cold   bool   `json:"cold"`
	// Steps breaks down the attempt's duration, in order.
	Steps []plugins.Step `json:"steps"`
	Took  time.Duration  `json:"took_ns"`
	// Error is empty if the attempt succeeded. Started is set if the function may have
	// run despite an error.
	Error   string `json:"error,omitempty"`
	Started bool   `json:"started"`
	// TimedOut is set if the function ran until its time was up.
	TimedOut bool `json:"timed_out,omitempty"`
}

// Records keeps this node's latest invocations in a ring buffer. It is safe for
// concurrent use.
type Records struct {
	mu   sync.Mutex
	ring []Record       // guarded by mu; oldest is overwritten first
	next int            // guarded by mu; where the next record goes
	byID map[string]int // guarded by mu; maps a request id to its index in ring
}

// NewRecords returns a ring of n records; n must be positive.
func NewRecords(n int) *Records {
	return &Records{ring: make([]Record, 0, n), byID: make(map[string]int, n)}
}

// Add stores r, evicting the oldest record if the ring is full. It shadows earlier
// records with the same id.
func (rs *Records) Add(r Record) {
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
func (rs *Records) Find(id string) (Record, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	at, ok := rs.byID[id]
	if !ok {
		return Record{}, false
	}
	return rs.ring[at], true
}

// Latest returns up to limit records that match, the last to finish first.
func (rs *Records) Latest(limit int, match func(*Record) bool) (found []Record) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for i, n := 1, len(rs.ring); i <= n && len(found) < limit; i++ {
		if r := &rs.ring[(rs.next-i+n)%n]; match(r) {
			found = append(found, *r)
		}
	}
	return found
}
