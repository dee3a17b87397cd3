package dispatch

import (
	"context"
	"sync"

	"github.com/covey-dev/covey/events"
)

// room is the storage that a batch has reserved for the events that it passes on. They commit with
// settlements, which no quota refuses. It is safe for concurrent use.
type room struct {
	mu   sync.Mutex
	done []func() // guarded by mu
	// refusal also fails the batch's later reservations, so that a small event cannot overtake a larger one.
	refusal error // guarded by mu
}

// reserve takes room for one event, or returns why the event must wait.
func (b *batch) reserve(ctx context.Context, bytes int) error {
	r := &b.room
	r.mu.Lock()
	err := r.refusal
	r.mu.Unlock()
	if err != nil {
		return err
	}
	done, err := b.d.cfg.Room(ctx, b.rule.App, uint64(bytes)+events.EntryOverhead)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.refusal = err
		return err
	}
	r.done = append(r.done, done)
	return nil
}

// release ends the reservations. No call of reserve may be running.
func (r *room) release() {
	for _, done := range r.done {
		done()
	}
}

// noRoom returns the outcome of an event that waits for storage. Setting after exempts it from maxAge; see expires.
func noRoom(err error) outcome {
	return outcome{kind: notStarted, reason: err.Error(), after: minReleaseDelay}
}
