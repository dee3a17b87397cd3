package executor

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
)

// slowImport is the time of a start from which the status suggests preload. Importing boto3 takes
// twice as long, and a handler without imports starts in a tenth of it.
const slowImport = 200 * time.Millisecond

// lookForThreads notes whether a slow import has left threads, which its forks would lack.
func (in *instance) lookForThreads() {
	if in.spec.Preloadable && in.readyAt.Sub(in.began) >= slowImport && in.process.Threaded("python") {
		in.p.threaded.Store(true)
	}
}

// preloadHelpsLocked reports whether the pool is starting instances that each compute the same slow import.
func (p *pool) preloadHelpsLocked() bool {
	forkable := p.spec.Load().Preloadable && p.python.Load() && !p.threaded.Load()
	slow := p.core.Cost().Start >= slowImport && p.warmth.startComputes
	repeated := p.concurrency() == 1 && p.core.Counts().Starting > 0
	return forkable && slow && repeated
}

func preloadAdvice(function string, start time.Duration) error {
	return errdefs.WithRemedy(
		fmt.Errorf("calls of %s queue for new instances, which take %v to start, because each repeats the import", function, start.Round(10*time.Millisecond)),
		"if its handler is not async, and forks of it can share /tmp and what the import has opened, add the line `preload: true` to its covey.yaml")
}
