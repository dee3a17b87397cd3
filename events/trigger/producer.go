package trigger

import (
	"context"
	"sync"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/internal/clock"
)

// Producer runs the kinds that create their own events, as schedules do, and holds what they
// use for that. All fields are required.
//
// A kind appends each event to its trigger's queue. Two nodes may both act as the control leader
// for a moment, so the commit needs a condition that only one of them can meet.
type Producer struct {
	Broker cron.Broker
	View   func() *state.View
	Clock  clock.Clock
	Logger zerolog.Logger
}

// Run produces events until ctx is done, and returns when every kind has stopped. The control
// leader calls it once in each term.
func (p Producer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, k := range Kinds() {
		if k.produce != nil {
			wg.Go(func() { k.produce(ctx, p) })
		}
	}
	wg.Wait()
}
