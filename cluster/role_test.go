package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/test/testenv"
)

// A standby could forge any state, such as one in which it votes.
func TestStateComesOnlyFromVoters(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		voter, standby := fleet.Nodes()[0], fleet.Nodes()[1]
		if err := clustertest.PutValue(t.Context(), standby, "app", 1); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "replicate the log", func() error {
			if standby.Cluster().Group().LastIndex() < voter.Cluster().Group().LastIndex() {
				return fmt.Errorf("the standby is at %d", standby.Cluster().Group().LastIndex())
			}
			return nil
		})
		joiner := fleet.Empty()
		token, err := voter.Cluster().CreateJoinToken(t.Context(), time.Hour, 1)
		if err == nil {
			err = cluster.Join(t.Context(), joiner.Config(), token)
		}
		if err == nil {
			_, err = standby.Cluster().Consistent(t.Context()) // it admits the joiner
		}
		if err != nil {
			t.Fatal(err)
		}
		voter.Kill()
		joiner.Start()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		select {
		case <-joiner.Cluster().Ready():
			t.Fatal("the new node took its state from the standby")
		case <-ctx.Done():
		}
		voter.Start()
		joiner.AwaitReady()
	})
}
