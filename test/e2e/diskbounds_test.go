package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationIdleInstancesGiveUpTheirScratchDisks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/sbin/mkfs.ext4")
	n := newNode(t, "node-1")
	n.mountDisk("800m")
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	// The node has room for two of these disks, and an app's quota for one.
	names := []string{"shop/a", "shop/b", "preview/a", "blog/a"}
	for _, name := range names {
		c.covey("deploy", name, functionBin, "--set", "scratch=120MiB", "--data-dir", n.dir)
	}
	for _, name := range append(names, names...) {
		app, function, _ := strings.Cut(name, "/")
		if _, err := c.once().Invoke(t.Context(), &client.Call{App: app, Function: function, Body: fmt.Appendf(nil, `{"op":%q}`, ledger.OpNote)}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
