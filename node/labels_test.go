package node_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestWorkFollowsTheLabelsOfNodes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	first, second := c.Nodes[0], c.Nodes[1]
	label := func(n *nodetest.Node, labels map[string]string) {
		t.Helper()
		cl := c.Client(n)
		defer cl.Close()
		if err := cl.UpdateNode(t.Context(), n.Config.Name, wire.NodeUpdate{SetLabels: labels}); err != nil {
			t.Fatal(err)
		}
	}
	awaitLabel := func(name, want string) {
		t.Helper()
		cl := c.Client(first)
		defer cl.Close()
		testenv.Poll(t, func() error {
			nodes, err := cl.Nodes(t.Context())
			if err != nil {
				return err
			}
			for _, n := range nodes {
				if n.Name == name && n.Labels["disk"] == want {
					return nil
				}
			}
			return fmt.Errorf("no node %s with the label disk=%s in %v", name, want, nodes)
		})
	}
	awaitOn := func(want *nodetest.Node) {
		t.Helper()
		for _, entry := range []*nodetest.Node{first, second} {
			cl := c.Client(entry)
			testenv.Poll(t, func() error {
				reply, err := cl.Invoke(t.Context(), &client.Call{Function: "picky", Body: []byte("{}")})
				if err != nil {
					return err
				}
				if reply.Node != string(want.Cluster().ID()) {
					return errors.New("ran on " + reply.Node)
				}
				return nil
			})
			cl.Close()
		}
	}

	label(second, map[string]string{"disk": "ssd"})
	awaitLabel("node-2", "ssd")
	deploy(t, c, "picky", "echo", wire.FunctionSpec{NodeSelector: map[string]string{"disk": "ssd"}, MaxInstances: 2})
	awaitOn(second)
	label(second, map[string]string{"disk": "hdd"})
	awaitLabel("node-2", "hdd")
	label(first, map[string]string{"disk": "ssd"})
	awaitLabel("node-1", "ssd")
	awaitOn(first)
}
