package durable

import (
	"context"
	"time"
)

// changeTimeout limits one change with its retries. The SDKs wait 50 s for a checkpoint.
const changeTimeout = 30 * time.Second

// timeLimit ends a change after changeTimeout. It is paused while a history or a payload travels, which takes long
// on a slow link. The broker and the blob store end such a transfer if it stands still.
type timeLimit struct {
	timer  *time.Timer
	end    time.Time
	cancel context.CancelCauseFunc
}

// withTimeLimit returns a context that the limit ends with the cause [context.DeadlineExceeded]. The caller must release the limit.
func withTimeLimit(ctx context.Context) (context.Context, *timeLimit) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(changeTimeout, func() { cancel(context.DeadlineExceeded) })
	return ctx, &timeLimit{timer: timer, end: time.Now().Add(changeTimeout), cancel: cancel}
}

func (l *timeLimit) pause() (resume func()) {
	l.timer.Stop()
	left := time.Until(l.end)
	return func() {
		l.end = time.Now().Add(left)
		l.timer.Reset(left)
	}
}

func (l *timeLimit) release() {
	l.timer.Stop()
	l.cancel(nil)
}
