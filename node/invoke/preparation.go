package invoke

import (
	"context"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

// minPreparationBackoff and maxPreparationBackoff bound the pauses of a call that waits for a node to prepare its code.
const minPreparationBackoff, maxPreparationBackoff = 100 * time.Millisecond, time.Second

// awaitNode pauses a call that no node has taken, if one may take it soon. It reports whether to place the call
// again.
func (r *run) awaitNode(ctx context.Context) bool {
	s := &r.search
	if s.preparing != nil && !refusedByHolder(s.last) {
		return r.awaitPreparation(ctx)
	}
	return !s.exhausted() && r.awaitShare(ctx, s.last)
}

// awaitPreparation is awaitNode while nodes prepare the code. The call waits here, and not in the queue
// of one of them, so that the first to be ready gets it.
func (r *run) awaitPreparation(ctx context.Context) bool {
	if !r.call.Synchronous() { // an event waits in its queue
		return false
	}
	if r.preparationWait == nil {
		r.preparationWait = new(backoff.New(minPreparationBackoff, maxPreparationBackoff))
	}
	late := time.Since(r.start) > maxWait || time.Until(r.call.Deadline) < maxPreparationBackoff // a timeout would not say why
	if late || !r.preparationWait.Wait(ctx) || !r.refreshTarget() {
		return false
	}
	r.search.preparing = nil
	return true
}
