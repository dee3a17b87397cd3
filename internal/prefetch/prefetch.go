// Package prefetch decides how many of a queue's leases a node holds.
//
// A version's pool offers places for events, and the node asks the broker for that many leases. It asks
// for more only to hide a delay: the round trip to the broker, the fetch of a payload, or the storing of a result.
//
// The package is a pure policy: it reads no clock, and starts no goroutine. The dispatcher and the simulator drive it.
package prefetch

import (
	"math"
	"time"
)

const (
	// LookAhead is the time for which a node leases ahead, to hide a commit and a round trip to the broker.
	// Those take about 5 ms, so longer calls lose under 3 % without it.
	LookAhead = 200 * time.Millisecond
	// Patience is how long a leased event waits for its place. It then goes back to its queue, because another node may have one.
	Patience = 2 * LookAhead
	// AskEvery is how often a node that holds all the leases that it wants asks again, because its pool may offer more.
	AskEvery = 50 * time.Millisecond

	// maxAhead bounds the quick calls that wait for a place. That many hide a round trip at any rate that a node
	// reaches, and more would only keep their memory for longer.
	maxAhead = 256

	// FetchBytes is how much a node fetches at once for a queue, though two payloads of any size may overlap. More would only
	// share the link, and delay the first.
	FetchBytes = 16 << 20
	// aheadBytes bounds the payloads that wait for a place, though one of any size may.
	aheadBytes = 256 << 20
	// StoringBytes bounds the results that are being stored, though two of any size may be. Beyond it, the node leases nothing.
	StoringBytes = 32 << 20
)

// Offer counts the places that a pool has for further events.
type Offer struct {
	// Now counts those that are free, and Soon those that should become free within LookAhead.
	Now, Soon int
}

// Turnover estimates how many of a pool's places become free within LookAhead. The zero value has seen no calls.
type Turnover struct {
	// ended counts the calls that have ended before the latest one, which ended at endedAt. It decays within LookAhead.
	ended   float64
	endedAt time.Time
}

// End records that a call has ended. Only quick calls count: long ones that began together also end together, and none follows soon.
func (t *Turnover) End(now time.Time, took time.Duration) {
	if took > LookAhead {
		return
	}
	t.ended = (t.ended + 1) * math.Exp(-float64(now.Sub(t.endedAt))/float64(LookAhead))
	t.endedAt = now
}

// Offer returns the offer of a pool that has so many free places, and so many events that wait for one. The next inputs
// may take longer than the last ones, so it promises nothing once no call has ended for LookAhead.
func (t *Turnover) Offer(now time.Time, free, waiting int) Offer {
	soon := 0
	if now.Sub(t.endedAt) <= LookAhead {
		soon = int(t.ended)
	}
	unserved := max(waiting-free, 0)
	return Offer{Now: max(free-waiting, 0), Soon: max(soon-unserved, 0)}
}

// Holding describes the batches of one queue on a node.
type Holding struct {
	// Each batch fetches its payloads, waits for a place, runs, and stores its results. These count the batches in each phase.
	Fetching, Waiting, Running, Storing int
	// Payload is the size of the latest batch's stored payloads, or 0. Stored is the size of the results that are being stored.
	Payload, Stored int64
	// Ran means that a call has ended.
	Ran bool
	// SingleAttempt means that the latest batch has only one attempt. A crash of the node would fail it, so none is leased ahead.
	SingleAttempt bool
}

// Want returns how many leases the node should hold, and for how many of those it has no place yet.
func (h *Holding) Want(o Offer) (leases, ahead int) {
	if h.StoringFull() {
		return h.Running, 0
	}
	placed := h.Running + o.Now
	leases = placed + h.ahead(o)
	if h.Payload > 0 {
		leases = min(leases, h.Running+h.Waiting+h.fetchLimit())
	}
	return leases, max(leases-placed, 0)
}

// MayFetch reports whether a further batch may fetch its payloads, whose size is h.Payload.
func (h *Holding) MayFetch(o Offer) bool {
	return h.Fetching < h.fetchLimit() && h.Fetching+h.Waiting < o.Now+h.ahead(o)
}

// StoringFull reports whether so many results wait to be stored that the node should begin no further calls.
func (h *Holding) StoringFull() bool { return h.Stored > StoringBytes && h.Storing > 2 }

// ahead returns how many batches the node may hold without a place.
func (h *Holding) ahead(o Offer) int {
	quick := 0
	if o.Soon > 0 { // otherwise a batch that gives up waiting would only be leased again
		quick = min(h.Waiting+o.Soon, maxAhead+h.Storing) // the broker counts a lease until its result is stored
	}
	switch {
	case h.SingleAttempt:
		return 0
	case h.Payload == 0:
		return quick
	case h.Running == 0:
		return 0
	}
	// With two, one payload arrives while the other waits, even if a fetch takes as long as a call.
	return max(min(int(aheadBytes/h.Payload), max(quick, 2)), 1)
}

// fetchLimit returns how many batches may fetch at once. Until a call has begun it is half as many, so that the
// first begins sooner, and its result travels while the next payloads do.
func (h *Holding) fetchLimit() int {
	limit := max(int(FetchBytes/h.Payload), 2)
	if h.Running == 0 && !h.Ran {
		return limit / 2
	}
	return limit
}
