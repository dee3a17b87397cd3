package async

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

// leaderless is a broker without a quorum: reads fail, and waits go on.
type leaderless struct {
	Store
	events.Inspector
}

func (leaderless) Await(ctx context.Context, _ *eventspb.BrowseRequest) (bool, error) {
	<-ctx.Done()
	return false, events.ErrUnavailable
}

func (leaderless) Browse(context.Context, *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	return nil, events.ErrUnavailable
}

func TestWaitReportsALostQuorumLongBeforeItsLimit(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		c := &Calls{cfg: Config{Store: leaderless{}, Inspector: leaderless{}}}
		waiting, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, left, err := c.AwaitEnd(t.Context(), waiting, "default", "id", 20*time.Second)
		if !errors.Is(err, events.ErrUnavailable) || left < 18*time.Second {
			t.Errorf("got %v with %v left", err, left)
		}
	})
}
