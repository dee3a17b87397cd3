package executor

import (
	"context"
	"errors"
	"time"
)

// errNotRenewed is the cause with which a call that has a Spec.Extension times out.
var errNotRenewed = errors.New("the call made no progress within its timeout")

// renewal is the timeout of a call that has a Spec.Extension.
type renewal struct {
	timer   *time.Timer
	timeout time.Duration
}

// Renew gives a running call its whole timeout again, within its Spec.Extension. It ignores other calls.
func (e *Executor) Renew(requestID string) {
	if found, ok := e.renewals.Load(requestID); ok {
		r := found.(*renewal)
		r.timer.Reset(r.timeout)
	}
}

// renewable returns a context that ends unless Renew is called within each timeout. After stop, it
// stays open, because the response may be a stream.
func (e *Executor) renewable(ctx context.Context, requestID string, timeout time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	r := &renewal{time.AfterFunc(timeout, func() { cancel(errNotRenewed) }), timeout}
	e.renewals.Store(requestID, r)
	return ctx, func() {
		e.renewals.CompareAndDelete(requestID, r)
		r.timer.Stop()
	}
}
