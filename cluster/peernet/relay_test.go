package peernet

import (
	"testing"

	"github.com/covey-dev/covey/test/testca"
	"github.com/covey-dev/covey/test/testenv"
)

func TestPreferDirectReplacesOnlyAnUnconfirmedDetour(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		ca, port := testca.New(t), newPipeListener()
		server := newTestMux(t, ca, "s", func(c *MuxConfig) {
			_ = c.Listener.Close()
			c.Listener = port
		})
		go greet(listen(t, server, "p", MembersOnly))
		client := newTestMux(t, ca, "c", func(c *MuxConfig) {
			_ = c.Listener.Close()
			c.Listener, c.Dial = newPipeListener(), port.dial
		})
		for _, confirmed := range []bool{false, true} {
			conn, err := client.dialDirect(t.Context(), "s:1", "p", "s")
			if err != nil {
				t.Fatal(err)
			}
			conn.detour = &detour{addr: "s:1"}
			conn.detour.confirmed.Store(confirmed)
			got := client.PreferDirect(t.Context(), conn, "p", "s")
			if relayed := got.(*peerConn).detour != nil; relayed != confirmed {
				t.Errorf("confirmed: %v, but still relayed: %v", confirmed, relayed)
			}
			_ = got.Close()
		}
	})
}
