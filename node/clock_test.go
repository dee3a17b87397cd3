package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// The first node leads both groups when its clock jumps. It then restarts with a clock at
// which every certificate has expired, and with one from before the cluster existed.
func TestWrongClockOnOneNodeIsOutvoted(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	c := nodetest.Start(t, 3)
	wrong := c.Nodes[0]
	cl := c.Client(wrong)
	defer cl.Close()
	if _, err := cl.PutSource(t.Context(), "default", "table", "locks", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.PutItem(t.Context(), "default", "locks", "nightly", []byte("A"), client.ItemWrite{TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	for i, skew := range []time.Duration{240 * time.Hour, 10 * year, -10 * year} {
		if wrong.Clock.Skew(skew); i > 0 {
			wrong.Stop()
			wrong.Start()
		}
		testenv.Eventually(t, "the node corrects its time and leads neither group", func() error {
			self := wrong.Cluster()
			if off := time.Since(self.Clock().Now()); off.Abs() > time.Hour || (self.ClockOffset()+skew).Abs() > time.Hour {
				return fmt.Errorf("its time is off by %v and it reports %v", off, self.ClockOffset())
			}
			if events := wrong.EventsLeader(); self.IsLeader() || events == "" || events == string(self.ID()) {
				return fmt.Errorf("the leaders are %q and %q", self.Leader(), events)
			}
			_, _, err := cl.Item(t.Context(), "default", "locks", "nightly")
			return err
		})
	}
}
