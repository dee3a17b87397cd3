package executor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/executor/scale"
)

const (
	// busyFactor stretches the start timeout of a busy instance, but not beyond maxBusyStart.
	busyFactor, maxBusyStart = 4, 5 * time.Minute
	// startSamples is how often an instance is sampled within its start timeout.
	startSamples = 50
	// progressBytes is the growth of an instance's memory that counts as work. A download mostly waits.
	progressBytes = 256 << 10
)

// errStillBusy means that an instance was working on its start until its time ran out.
var errStillBusy = errors.New("still busy")

// LongestStart returns how long a process may take to become ready under a start timeout, if it
// computes or waits for a CPU or a disk all the time.
func LongestStart(timeout time.Duration) time.Duration {
	return max(timeout, min(busyFactor*timeout, maxBusyStart))
}

// awaitStartTimeout returns an error when the instance has had its time to start, or nil when ctx is done.
// It reports its samples, which come more often early in the start.
//
// Only idle time counts towards the timeout. Killing an instance that is slow because the node is
// busy would waste its work, and its replacement would be no faster.
func (in *instance) awaitStartTimeout(ctx context.Context, sampled func(waiting bool)) error {
	timeout := in.p.startTimeout(in.spec)
	var proc process
	select {
	case proc = <-in.spawned:
	case <-time.After(timeout):
		return fmt.Errorf("not ready within %v (startTimeout): the node is still creating its process", timeout)
	case <-ctx.Done():
		return nil
	}
	weight := in.startWeight()
	proc.DivideWeight(weight)
	step := max(timeout/startSamples, time.Millisecond)
	longest := LongestStart(timeout)
	timeout += max(0, min(in.startPeriod, longest-timeout))
	began := time.Now()
	var idle time.Duration
	var memory int64
	for idle < timeout && time.Since(began) < longest {
		elapsed := time.Since(began)
		interval := min(max(elapsed/2, 2*scale.Interval), step, timeout-idle, longest-elapsed)
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return nil
		}
		if now := in.startWeight(); now != weight {
			weight = now
			proc.DivideWeight(weight)
		}
		waiting := proc.Waiting()
		sampled(waiting)
		if !waiting {
			continue
		}
		if used := proc.RecentMemory(); used >= memory+progressBytes {
			memory = used
		} else {
			idle += interval
		}
	}
	if idle < min(timeout, longest/2) {
		return fmt.Errorf("not ready within %v (startTimeout), and %w after %v", timeout, errStillBusy, longest)
	}
	return fmt.Errorf("not ready within %v (startTimeout)", timeout)
}

// startWeight returns the divisor of the instance's CPU weight while it starts. With more weight than the
// running instances, a start would make their calls queue for further starts.
func (in *instance) startWeight() int {
	p := in.p
	divisor := p.e.cpuShares.divisor(p.key.App)
	p.mu.Lock()
	defer p.mu.Unlock()
	if awaited := p.core.Counts().Queued > 0 || p.warmth.handed.active(time.Now()); in.prewarmed && !awaited {
		return divisor * prewarmDivisor
	}
	if p.core.Counts().Queued > 0 && p.core.Counts().Clients == 0 {
		return divisor * backlogDivisor
	}
	return divisor
}
