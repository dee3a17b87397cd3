package node_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"testing"
	"time"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestRestartAndProfilesReachEveryNode(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	v := deploy(t, c, "f", "echo", wire.FunctionSpec{MinInstances: 2, MaxInstances: 2})
	ready := func() (ids []string) {
		for _, n := range c.Nodes {
			for _, in := range n.Executor().Instances() {
				if in.State == executor.StateReady {
					ids = append(ids, in.ID)
					break
				}
			}
		}
		return ids
	}
	testenv.Until(t, "each node has an instance", func() bool { return len(ready()) == 2 })
	old := ready()
	cl := c.Client(c.Nodes[1]) // which does not vote
	defer cl.Close()
	nodes, err := cl.Restart(t.Context(), v.App, v.Function)
	if err != nil || len(nodes) != 2 || nodes[0].Error+nodes[1].Error != "" {
		t.Fatalf("got %+v, %v", nodes, err)
	}
	if now := ready(); len(now) != 2 || now[0] == old[0] || now[1] == old[1] {
		t.Errorf("the instances were %v, and are %v", old, now)
	}
	for node, kind := range map[string]string{"node-1": "goroutine", "node-2": "cpu"} {
		var packed bytes.Buffer
		if err := cl.Profile(t.Context(), node, kind, 10*time.Millisecond, &packed); err != nil {
			t.Fatal(err)
		}
		unpacked, err := gzip.NewReader(&packed)
		if err != nil {
			t.Fatal(err)
		}
		if profile, err := io.ReadAll(unpacked); err != nil || !bytes.Contains(profile, []byte(kind)) {
			t.Errorf("%s gave no %s profile: %v", node, kind, err)
		}
	}
}
