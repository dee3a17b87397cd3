package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestStatusNamesASilentNodeAndMissingVoters(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	silent := c.Nodes[1]
	silent.Stop()
	silent.Config.Peer = strings.Replace(silent.Config.Peer, "127.0.0.1", "127.0.0.2", 1) // not the address that it advertises
	silent.Start()
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	if err := cl.SetVoters(t.Context(), wire.VotersRequest{Voters: 4}); err == nil || !strings.Contains(err.Error(), "choose 3 or 5") {
		t.Errorf("four voters: %v", err)
	}
	if err := cl.SetVoters(t.Context(), wire.VotersRequest{Voters: 5}); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "both problems", func() error {
		s, err := cl.Status(t.Context())
		for _, want := range []string{"node-2: responds to gossip, but not to node-1", "5 voters were chosen"} {
			if err == nil && !strings.Contains(fmt.Sprint(s.Warnings), want) {
				err = fmt.Errorf("%q lacks %q", s.Warnings, want)
			}
		}
		return err
	})
}
