package node_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestReinstalledMachineRegainsBothVotes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, func(c *node.Config) { c.Labels = map[string]string{"zone": c.Name} })
	cl, n := c.Client(c.Nodes[0]), c.Nodes[2]
	defer cl.Close()
	awaitHealthy := func(voters, tolerance int) {
		t.Helper()
		testenv.Eventually(t, "healthy voters", func() error {
			s, err := cl.Status(t.Context())
			if err == nil && (s.FaultTolerance != tolerance || s.Groups[0].Healthy != voters || s.Groups[1].Healthy != voters) {
				err = fmt.Errorf("fault tolerance %d with %+v", s.FaultTolerance, s.Groups)
			} else if err == nil && (s.Zones != 3 || s.ZoneMayFail != (tolerance > 0)) {
				err = fmt.Errorf("%d zones, of which one may fail: %v", s.Zones, s.ZoneMayFail)
			}
			return err
		})
	}
	awaitHealthy(3, 1)
	n.Stop()
	awaitHealthy(2, 0)
	if err := os.Rename(n.Config.DataDir, n.Config.DataDir+".lost"); err != nil {
		t.Fatal(err)
	}
	n.Config.Join = c.JoinToken()
	n.Start()
	awaitHealthy(3, 1)
}
