package attach

import (
	"context"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// lookEvery is how soon a changed definition is seen.
	lookEvery = time.Second
	// checkEvery is how often everything is compared although nothing changed.
	checkEvery = 5 * time.Minute
)

// Plane is the part of the event plane that is kept in step.
type Plane interface {
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
}

// Syncer compares definitions and event plane. All fields are required.
type Syncer struct {
	Plane Plane
	View  func() *state.View
	// Fresh returns a state that holds every write acknowledged before the call.
	Fresh  func(ctx context.Context) (*state.View, error)
	Logger zerolog.Logger
}

// Run compares after each change of a definition, and now and then, until ctx ends. A
// failure is tried again at the next look.
func (k *Syncer) Run(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var done *state.View // what the event plane fits
	var at time.Time
	failing := false
	for {
		view := k.View()
		if !view.SameTriggers(done) || time.Since(at) > checkEvery {
			err := k.Sync(ctx)
			if err == nil {
				done, at = view, time.Now()
			} else if !failing && ctx.Err() == nil {
				k.Logger.Warn().Err(err).Msg("the event plane does not follow the triggers yet")
			}
			failing = err != nil
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Sync compares once and changes what differs. The event plane is looked at first: what
// it has by then and the newest state does not define was deleted.
func (k *Syncer) Sync(ctx context.Context) error {
	found, err := k.Plane.Inspect(ctx, "")
	if err != nil {
		return fmt.Errorf("inspect the event plane: %w", err)
	}
	view, err := k.Fresh(ctx)
	if err != nil {
		return fmt.Errorf("read the newest definitions: %w", err)
	}
	for _, txn := range differences(view, found) {
		if _, err := k.Plane.Commit(ctx, txn); err != nil {
			return fmt.Errorf("follow the definitions: %w", err)
		}
	}
	return nil
}
