package cluster_test

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

func TestOvertakenRotationLeavesValuesAlone(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		c := clustertest.Start(t, 1).Leader().Cluster()
		overtaken := pki.NewSymmetricKey()
		sealed, err := pki.Seal(c.KEK().Find(nil), state.SealedSecret+"shop/DB", []byte("value"))
		if err != nil {
			t.Fatal(err)
		}
		put := state.Put(&clusterpb.Secret{App: "shop", Name: "DB", Sealed: sealed})
		if _, err := c.Propose(t.Context(), put); err != nil {
			t.Fatal(err)
		}
		if n, err := c.RotateKEK(t.Context()); n != 1 || err != nil {
			t.Fatalf("the later rotation sealed %d values, %v", n, err)
		}
		if n, err := c.Reseal(t.Context(), overtaken); n != 0 || err == nil {
			t.Errorf("the earlier rotation sealed %d values, %v", n, err)
		}
	})
}
