package client

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// minWaiting is how many calls wait in the queue at least, so that a free CPU finds one.
	minWaiting = 4
	// waitingTime is how much work waits in the queue, at the run's recent speed. It covers the time
	// from a call's end to the next submission.
	waitingTime = 250 * time.Millisecond
	// A run leaves 1/reservedParts of the quota to the app's other writes, and half of the remaining room.
	reservedParts = 20
	// callOverhead is about what a call's message or result takes besides its payload.
	callOverhead = 1 << 10
)

// mapWindow decides how many calls and bytes a run has in the cluster. Each waiting call takes storage,
// must be polled and ages, so the run keeps only enough of them to fill the places that come free. It does no I/O.
type mapWindow struct {
	limit   int
	backlog wire.CallBacklog
	// taken is how many of the run's unfinished calls do not wait for a node, at least.
	taken int
	// polls are those of the last waitingTime, and recent counts the calls that they have found finished.
	polls  []mapPollCount
	recent int
	began  time.Time

	charged mapCharge
	// surplus is how much larger than their payloads the recent responses have been, at most.
	surplus int64
}

type mapPollCount struct {
	at       time.Time
	finished int
}

// mapCharge is a part of the app's storage, in bytes.
type mapCharge struct {
	// stored is known to be in the cluster, and expected includes a response that is yet to come.
	stored, expected int64
}

// observe takes the outcome of a poll, which has left unfinished of the run's calls in the cluster.
func (w *mapWindow) observe(backlog wire.CallBacklog, finished, unfinished int, now time.Time) {
	w.backlog = backlog
	w.taken = unfinished - backlog.Waiting
	w.polls = slices.DeleteFunc(w.polls, func(p mapPollCount) bool { return now.Sub(p.at) > waitingTime })
	w.polls = append(w.polls, mapPollCount{now, finished})
	w.recent = 0
	for _, p := range w.polls {
		w.recent += p.finished
	}
	if w.began.IsZero() {
		w.began = now
	}
	if age := now.Sub(w.began); age < waitingTime { // a short run cannot wait for the window to double five times
		w.recent = int(time.Duration(w.recent) * waitingTime / max(age, waitingTime/16))
	}
}

// size returns how many unfinished calls the run may have. It grows by half with each poll while the
// cluster takes all calls. Finished calls and those that wait for a retry make room only once the function
// has succeeded, or a handler that always fails would get all inputs at once.
func (w *mapWindow) size(succeeded bool) int {
	taken := w.backlog.Running
	if succeeded {
		taken = max(taken, w.taken) + w.recent
	}
	return min(taken+minWaiting+w.backlog.Running/2, w.limit)
}

// room returns the bytes that the run and the app's other writes can still share, counting those of the run.
func (w *mapWindow) room() int64 {
	others := max(w.backlog.UsedBytes-w.charged.stored, 0)
	return w.backlog.QuotaBytes - w.backlog.QuotaBytes/reservedParts - others
}

// fits reports whether the run may store that many more bytes.
func (w *mapWindow) fits(bytes int64) bool { return w.charged.expected+bytes <= w.room()/2 }

// estimate returns the charge of an unfinished call. It expects a response that is no smaller than the payload.
func (w *mapWindow) estimate(in *MapInput) mapCharge {
	stored := in.bytes()
	if in.Object != nil {
		stored = 0
	}
	return mapCharge{stored: stored, expected: stored + in.bytes() + w.surplus + callOverhead}
}

// learn takes the size of a response. A large one is forgotten over some dozen calls.
func (w *mapWindow) learn(payload, response int64) {
	w.surplus = max(response-payload, w.surplus-w.surplus/16-1, 0)
}

// charge replaces a call's charge.
func (w *mapWindow) charge(c *mapCall, to mapCharge) {
	w.charged.stored += to.stored - c.charge.stored
	w.charged.expected += to.expected - c.charge.expected
	c.charge = to
}

// bytes returns the size of the payload.
func (in *MapInput) bytes() int64 {
	if in.Open != nil || in.Object != nil {
		return in.Size
	}
	return int64(len(in.Body))
}
