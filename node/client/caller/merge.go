package caller

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// linger is the longest that a submission waits for the request before it, which may be far away or stuck.
const linger = 5 * time.Millisecond

// merger lets the submissions that arrive during a request to their function share the next one.
// See docs/adr/0150-merged-submissions.md. Its zero value is ready.
type merger struct {
	mu sync.Mutex // guards these fields, and those of each line and batch until that is sent
	// lines has the functions with a request in flight.
	lines map[target]*line
}

// line is the submissions of one function.
type line struct {
	// sent numbers the requests. next, if any, waits for the last of them.
	sent uint64
	next *batch
}

// batch is the calls of one request.
type batch struct {
	members []*member
	bytes   int
	timer   *time.Timer
	// cancel ends the request. It is nil until that is sent.
	cancel context.CancelFunc
	// waiting counts the callers who still want the answer.
	waiting int
	done    chan struct{}
	// err is that of the whole request. Like the members' outcomes, it is set once done is closed.
	err error
}

type member struct {
	encoded
	receipt Receipt
	refused error
}

func (r *remote) submit(ctx context.Context, input []byte, o options) (Receipt, error) {
	m, call := r.merger, &member{encoded: encoded{input, o}}
	if len(input) > wire.MaxSubmittedBody || ctx.Err() != nil {
		return r.submitAlone(ctx, input, o)
	}
	m.mu.Lock()
	l := m.lines[r.target]
	if l == nil {
		l = m.openLocked(r.target)
		m.mu.Unlock()
		defer r.ended(l, 0)
		return r.submitAlone(ctx, input, o)
	}
	b := r.joinLocked(l, call)
	m.mu.Unlock()
	select {
	case <-b.done:
	case <-ctx.Done():
		return Receipt{}, m.leave(b, call, context.Cause(ctx))
	}
	switch {
	case b.err != nil:
		return Receipt{}, b.err
	case call.receipt.Duplicate:
		if first, err := r.status(ctx, call.receipt.ID); err == nil { // the call is accepted either way
			call.receipt.Status = first.Status
		}
	}
	return call.receipt, call.refused
}

func (m *merger) openLocked(t target) *line {
	if m.lines == nil {
		m.lines = map[target]*line{}
	}
	m.lines[t] = new(line)
	return m.lines[t]
}

// joinLocked adds a call to the line's next request.
func (r *remote) joinLocked(l *line, call *member) *batch {
	if b := l.next; b != nil && (len(b.members) == wire.MaxSubmissions || b.bytes+call.size() > wire.MaxSubmittedBytes) {
		r.sendLocked(l)
	}
	if l.next == nil {
		b := &batch{done: make(chan struct{})}
		b.timer = time.AfterFunc(linger, func() {
			r.merger.mu.Lock()
			defer r.merger.mu.Unlock()
			if l.next == b {
				r.sendLocked(l)
			}
		})
		l.next = b
	}
	b := l.next
	b.members = append(b.members, call)
	b.bytes += call.size()
	b.waiting++
	return b
}

// leave takes a caller who has given up out of a batch, and returns that caller's error.
func (m *merger) leave(b *batch, call *member, cause error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	b.waiting--
	if b.cancel == nil {
		b.members = slices.DeleteFunc(b.members, func(other *member) bool { return other == call })
		b.bytes -= call.size()
		return cause
	}
	if b.waiting == 0 {
		b.cancel()
	}
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, cause)
}

// sendLocked starts the line's next request, unless all of its callers have left. Its goroutine ends with the last caller's wait.
func (r *remote) sendLocked(l *line) {
	b := l.next
	l.next = nil
	b.timer.Stop()
	if len(b.members) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	b.cancel = cancel
	l.sent++
	go func(number uint64) {
		defer cancel()
		r.store(ctx, b)
		r.ended(l, number)
		close(b.done)
	}(l.sent)
}

// store makes a batch's request, and sets the outcomes.
func (r *remote) store(ctx context.Context, b *batch) {
	calls := make([]encoded, len(b.members))
	for i, call := range b.members {
		calls[i] = call.encoded
	}
	receipts := make([]Receipt, len(calls))
	refused, err := r.submitTogether(ctx, calls, receipts)
	b.err = err
	for i, why := range refused {
		b.members[i].refused = why
	}
	for i, call := range b.members {
		call.receipt = receipts[i]
	}
}

// ended lets the calls go that have waited for a request.
func (r *remote) ended(l *line, number uint64) {
	r.merger.mu.Lock()
	defer r.merger.mu.Unlock()
	if l.sent == number && l.next != nil {
		r.sendLocked(l)
	}
	if l.sent == number {
		delete(r.merger.lines, r.target)
	}
}
