package trigger

import (
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestDeletionSortsBetweenTheWritesAroundIt(t *testing.T) {
	t.Parallel()
	first, last := &eventspb.Item{Revision: 7}, uint64(0)
	for _, change := range []*eventspb.Change{{New: first}, {Old: first}, {New: &eventspb.Item{Revision: 9}}} {
		o := objectOf(resolved{}, nil, change)
		if o.Revision <= last {
			t.Errorf("%s has sequencer %d after %d", o.Event, o.Revision, last)
		}
		last = o.Revision
	}
}
