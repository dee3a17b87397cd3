package executor

import (
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/plugins"
)

// This file has what the executor adds to scale.Pool for backlogs. See events/DESIGN.md.

// backlogDivisor lowers the CPU weight of an instance that runs only a backlog, so that clients' calls come first.
const backlogDivisor = 8

// countNested adds to the number of a backlog's nested calls.
func (p *pool) countNested(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.core.CountNested(n)
}

// blameCrowd returns the error of a failed event. It wraps ErrCrowded if the call has timed out or run
// out of memory because too many ran at once, and fewer will run from now on.
func (in *instance) blameCrowd(err error, s scale.Slot, took time.Duration) error {
	exit, _ := errors.AsType[*Exit](err)
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	failure := scale.Failure{
		OutOfMemory: exit != nil && exit.OOM && !exit.Pressure, Took: took,
		// A timeout ends a shared instance once its other calls have had their time.
		TimedOut: errors.Is(err, plugins.ErrTimeout) || exit != nil && in.expired > 0,
	}
	if in.p.core.Crowded(time.Now(), s, failure) {
		return fmt.Errorf("%w: %w", ErrCrowded, err)
	}
	return err
}
