package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestStatusNamesTheNodeOnWhichAFunctionFails(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	deploy(t, c, "f", "conformance", wire.FunctionSpec{})
	first := c.Client()
	defer first.Close()
	var sick *nodetest.Node // the one that has the instance
	testenv.Poll(t, func() error {
		reply, err := first.Invoke(t.Context(), order("f", program.Input{Op: program.OpEcho}))
		if err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if string(n.Cluster().ID()) == reply.Node {
				sick = n
			}
		}
		return nil
	})
	cl := c.Client(sick) // it prefers its own instance until it ejects itself
	defer cl.Close()
	testenv.Poll(t, func() error {
		for range 20 {
			_, _ = cl.Invoke(t.Context(), order("f", program.Input{Op: program.OpErrorOn, Data: string(sick.Cluster().ID())}))
		}
		s, err := cl.Status(t.Context())
		if err != nil {
			return err
		}
		text := strings.Join(s.Warnings, "\n")
		if !strings.Contains(text, sick.Config.Name+" fails calls of default/f") || strings.Contains(text, "default/f:1") {
			return fmt.Errorf("the problems are %q", text)
		}
		return nil
	})
}
