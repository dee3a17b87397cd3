package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/testenv"
	"github.com/covey-dev/covey/node/client/wire"
)

// TestEveryCallIsAccountedForWhileNodesAreKilled kills each node in turn, the
// leader included, while functions are called through a client that knows all
// nodes. Of an idempotent function every call succeeds. Of another one only
// calls may fail whose entry or executing node was killed while they were open,
// and none runs twice. The killed node comes back with its id and is used again.
func TestEveryCallIsAccountedForWhileNodesAreKilled(t *testing.T) {
	t.Parallel()
	rounds := 1
	if testenv.Soak() {
		rounds = 20
	}
	u := newUnderLoad(t)
	var kills []killing
	for range rounds {
		order := slices.Clone(u.nodes)
		leader := u.leader()
		slices.SortStableFunc(order, func(a, b *node) int { // the leader first: its death is the hardest
			switch leader {
			case a:
				return -1
			case b:
				return 1
			}
			return 0
		})
		for _, victim := range order {
			k := killing{node: victim, id: u.ids[victim], begun: time.Now()}
			u.books.killKeeping(victim)
			took := controlWritesReturn(t, u.cluster, time.Now())
			victim.start()
			back := time.Now()
			// A peer may still write a call to the dead node before it sees the link close.
			k.end = back
			kills = append(kills, k)
			if id := freshID(t, u.cluster, victim); id != u.ids[victim] {
				t.Fatalf("%s came back as %s, was %s", victim.name, id, u.ids[victim])
			}
			u.awaitUse(victim, back)
			t.Logf("%s killed: writes after %v, used again %v after its start", victim.name,
				took.Round(time.Millisecond), time.Since(back).Round(time.Millisecond))
			u.awaitWhole(3, 30*time.Second)
		}
	}
	u.settle(kills...)
}

// controlWritesReturn waits until the nodes that live take a write.
func controlWritesReturn(t *testing.T, c *cluster, since time.Time) time.Duration {
	t.Helper()
	cl := c.once(c.up()...)
	await(t, 20*time.Second, "control writes return", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := cl.PutAlias(ctx, "default", "once", "probe", wire.AliasChange{Version: 1}, 0)
		return err
	})
	return time.Since(since)
}

// freshID asks a node that was started again who it is.
func freshID(t *testing.T, c *cluster, n *node) (id string) {
	t.Helper()
	await(t, 15*time.Second, "id of "+n.name, func() error {
		s, err := c.status(n)
		if err == nil {
			id = s.Node
		}
		return err
	})
	return id
}
