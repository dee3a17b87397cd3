package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// TestEveryCallIsAccountedForWhileNodesAreKilled kills each node in turn under load,
// including the leader. Every idempotent call must succeed. Other calls must never run
// twice, and may fail only if their entry or executing node was killed while they were
// in flight. Each node must return with its ID and take calls again.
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
		slices.SortStableFunc(order, func(a, b *node) int { // the leader first, as the hardest case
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
			u.awaitHealthy(3, 30*time.Second)
		}
	}
	u.settle(kills...)
}

// controlWritesReturn waits until the surviving nodes accept a write.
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

// freshID fetches a restarted node's ID, bypassing the cache.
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
