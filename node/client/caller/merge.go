package caller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// linger is the longest that a submission waits for the request before it, which may be far away or stuck.
const linger = 5 * time.Millisecond

// merger lets the submissions that arrive during a request to their function share the next one.
// See plugins/DESIGN.md. Its zero value is ready.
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
	// deadline is that of the caller's context, or zero. id is set when the request is sent.
	deadline time.Time
	id       string
	receipt  Receipt
	refused  error
}

func (r *remote) submit(ctx context.Context, input []byte, o options) (Receipt, error) {
	call := &member{encoded: encoded{input, o}, id: o.retryID}
	send := r.submitMerged
	if o.retryID != "" {
		send = r.submitAgain
	}
	receipt, err := send(ctx, call)
	// If no node has ruled on a repeat, the first attempt may still be stored.
	unsettled := o.retryID != "" && err != nil && (ctx.Err() != nil || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrBusy))
	if unsettled || errors.Is(err, ErrUnknownOutcome) {
		return Receipt{}, &UnconfirmedError{RetryID: call.id, Err: err}
	}
	return receipt, err
}

// submitAgain repeats a call, which may have gone alone or in a merged request.
func (r *remote) submitAgain(ctx context.Context, call *member) (Receipt, error) {
	if len(call.input) <= wire.MaxSubmittedBody && call.async.Key == "" {
		call.async.Key = "id:" + call.id // a node gives this key to a call that goes alone
		receipts := make([]Receipt, 1)
		refused, err := r.submitTogether(ctx, []string{call.id}, []encoded{call.encoded}, receipts)
		if errors.Is(err, ErrConflict) { // the merged request is stored
			return Receipt{ID: call.id}, nil
		}
		if err = errors.Join(err, errors.Join(refused...)); err != nil || !receipts[0].Duplicate {
			return receipts[0], err
		}
		// The repeat of another call has used the request's key, so the merged request will never be stored.
	}
	return r.submitAlone(ctx, call.id, call.encoded)
}

func (r *remote) submitMerged(ctx context.Context, call *member) (Receipt, error) {
	m := r.merger
	alone := func() (Receipt, error) {
		call.id = newIDs(1)[0]
		return r.submitAlone(ctx, call.id, call.encoded)
	}
	if len(call.input) > wire.MaxSubmittedBody || call.trace != "" || ctx.Err() != nil {
		return alone()
	}
	call.deadline, _ = ctx.Deadline()
	m.mu.Lock()
	l := m.lines[r.target]
	if l == nil {
		l = m.openLocked(r.target)
		m.mu.Unlock()
		defer r.ended(l, 0)
		return alone()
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
	ctx, cancel := b.context()
	b.cancel = cancel
	ids := newIDs(len(b.members))
	for i, call := range b.members {
		call.id = ids[i]
	}
	l.sent++
	go func(number uint64) {
		defer cancel()
		r.store(ctx, ids, b)
		r.ended(l, number)
		close(b.done)
	}(l.sent)
}

// context returns the context of a batch's request. It has the last of the callers' deadlines, if all of them have one.
func (b *batch) context() (context.Context, context.CancelFunc) {
	if slices.ContainsFunc(b.members, func(call *member) bool { return call.deadline.IsZero() }) {
		return context.WithCancel(context.Background())
	}
	last := slices.MaxFunc(b.members, func(a, b *member) int { return a.deadline.Compare(b.deadline) })
	return context.WithDeadline(context.Background(), last.deadline)
}

// store makes a batch's request, and sets the outcomes.
func (r *remote) store(ctx context.Context, ids []string, b *batch) {
	calls := make([]encoded, len(b.members))
	for i, call := range b.members {
		calls[i] = call.encoded
	}
	receipts := make([]Receipt, len(calls))
	refused, err := r.submitTogether(ctx, ids, calls, receipts)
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
