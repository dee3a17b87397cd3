package schema

import (
	"context"
	"math"

	"github.com/covey-dev/covey/internal/budget"
)

// A step is about 50 ns of work. An ordinary schema takes 2 to 10 for each byte of an event.
const (
	baseSteps, stepsPerByte, maxSteps = 1 << 20, 48, 64 << 20
	// A run that needs more than freeSteps waits for a turn, which lasts turnSteps.
	freeSteps, turnSteps = 8 << 10, 32 << 10
	// maxMemory fits into an app's share of the smallest budget, so a retry can always succeed.
	maxMemory = 40 << 20
	// chunk is the least that a run takes from the budget at once.
	chunk = 32 << 10
)

// run meters one validation. Its verdict depends on no clock, so all nodes agree on it.
type run struct {
	ctx  context.Context
	hold *budget.Hold
	// turns has the schema's semaphore and then the node's. The first keeps the runs of one
	// schema from taking most turns. The run has acquired turns[:held].
	turns [2]chan struct{}
	held  int

	steps, pause, limit int64
	memory, charged     int64
	nesting             int
	widest              int // the most digits of a number, with its exponent written out
	stopped             error

	failures  []failure  // at most maxProblems
	tracking  bool       // see compiled.unevaluated
	outermost *subschema // the first one with a $recursiveAnchor that is being applied

	// caseMatters means that an undeclared member differs from a property only in case. With
	// ignoresCase, the property applies to it.
	caseMatters, ignoresCase bool
}

func newRun(ctx context.Context, size int) *run {
	return &run{ctx: ctx, limit: min(baseSteps+stepsPerByte*int64(size), maxSteps), pause: math.MaxInt64}
}

// spend pays for work before it is done. It does not return if the run must stop.
func (r *run) spend(steps, memory int64) {
	r.steps = r.steps + steps
	r.memory = r.memory + memory
	switch {
	case r.steps > r.limit:
		r.stop(refuse("takes more than %d steps to validate; send less at once, or simplify the schema", r.limit))
	case r.memory > maxMemory:
		r.stop(refuse("takes more than %d MiB to validate; send fewer values at once", maxMemory>>20))
	case r.cost() > r.charged:
		more := r.cost() - r.charged + chunk
		r.stop(r.hold.Take(more))
		r.charged += more
	}
	if r.steps <= r.pause {
		return
	}
	r.stop(r.ctx.Err())
	r.release(1)
	for ; r.held < len(r.turns); r.held++ {
		r.stop(acquire(r.ctx, r.turns[r.held]))
	}
	r.pause = r.steps + turnSteps
}

// cost returns what the run must reserve. The heap grows to twice its live size before a collection,
// and a caller without a token pays for that too.
func (r *run) cost() int64 {
	if r.hold.Trusted() {
		return r.memory
	}
	return 2 * r.memory
}

func (r *run) release(keep int) {
	for ; r.held > keep; r.held-- {
		<-r.turns[r.held-1]
	}
}

// stop ends the run if err is not nil. It panics, so that no rule can mistake that for a verdict.
func (r *run) stop(err error) {
	r.stopped = err
	if err != nil {
		panic(err)
	}
}

// end must be deferred. It frees what the run holds, and stores the reason if it was stopped.
func (r *run) end(err *error) {
	r.release(0)
	r.hold.Give(r.charged)
	if r.stopped != nil {
		_ = recover()
		*err = r.stopped
	}
}
