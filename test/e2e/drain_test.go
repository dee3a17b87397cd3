package e2e

import (
	"fmt"
	"testing"
	"time"
)

// TestDrainAndStopUnderLoadFailNoCall drains a node and then performs a rolling restart
// under load. Every call, idempotent or not, must succeed and run exactly once. A
// restarted node must not send calls to instances that are not ready.
func TestDrainAndStopUnderLoadFailNoCall(t *testing.T) {
	t.Parallel()
	u := newUnderLoad(t)
	drained := u.nodes[1]
	u.covey("node", "drain", drained.name, "--data-dir", u.nodes[0].dir)
	await(t, 30*time.Second, drained.name+" is empty", func() error {
		nodes, err := u.list(u.nodes[0])
		for _, n := range nodes {
			if n.ID == u.ids[drained] && (!n.Draining || n.Instances+n.InFlight+n.Queued > 0) {
				return fmt.Errorf("draining %v, %d instances, %d calls", n.Draining, n.Instances, n.InFlight)
			}
		}
		return err
	})
	u.covey("node", "resume", drained.name, "--data-dir", u.nodes[0].dir)
	u.awaitUse(drained, time.Now())

	for _, n := range u.nodes {
		n.stop()
		n.start()
		u.awaitUse(n, time.Now())
		u.awaitHealthy(3, 30*time.Second)
	}
	for _, e := range u.settle() {
		if e.err != nil {
			t.Errorf("%s of %s failed, %s to %s: %v; sent to %v", e.id, e.function,
				e.start.Format(time.StampMilli), e.end.Format(time.StampMilli), e.err, u.sentTo(e.id))
		}
	}
}
