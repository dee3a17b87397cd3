package state

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// minMoved returns the minimum that must move to even out the shares: everything on
// departing nodes, plus each remaining node's excess over its even share.
func minMoved(before map[NodeID]int, nodes []NodeID, total int) (moved int) {
	base, rest := total/len(nodes), total%len(nodes)
	for n, had := range before {
		if !slices.Contains(nodes, n) {
			moved += had
			continue
		}
		switch {
		case had > base && rest > 0:
			rest--
			moved += had - base - 1
		case had > base:
			moved += had - base
		}
	}
	return moved
}

// movedBy returns the total that nodes lost.
func movedBy(before, after map[NodeID]int) (moved int) {
	for n, had := range before {
		moved += max(had-after[n], 0)
	}
	return moved
}

// cappedFunction returns a function with one version.
func cappedFunction(total uint32) *Function {
	key := FunctionKey{"shop", "till"}
	v := newVersion(key, &clusterpb.Version{Number: 1, Config: config(func(c *clusterpb.VersionConfig) { c.MaxConcurrency = total })})
	return &Function{App: key.App, Name: key.Name, Versions: []*Version{v}, Aliases: []*Alias{{Name: Live, Version: 1}}}
}

// After random membership changes, only the minimum amount may move.
func TestRebalancingMovesNoMoreThanItMust(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		total := rapid.IntRange(0, 40).Draw(t, "total")
		v := newVersion(FunctionKey{"shop", "cart"}, &clusterpb.Version{
			Number: 1, Config: config(limited(uint32(total), 64)),
		})
		nodes := map[NodeID]bool{}
		var places []NodeShare
		before := map[NodeID]int{}
		for range rapid.IntRange(1, 30).Draw(t, "changes") {
			n := NodeID(fmt.Sprint("n", rapid.IntRange(1, 12).Draw(t, "node")))
			if nodes[n] = !nodes[n]; !nodes[n] {
				delete(nodes, n)
			}
			if len(nodes) == 0 {
				continue // shares stay where they are
			}
			var list []NodeID
			for n := range nodes {
				list = append(list, n)
			}
			slices.Sort(list)
			places = Split(v, list, places, 0)
			after := map[NodeID]int{}
			for _, p := range places {
				after[p.Node] = p.Max
			}
			if got, minimum := movedBy(before, after), minMoved(before, list, total); len(before) > 0 && got > minimum {
				t.Fatalf("%d of %d moved, %d had to: %v became %v", got, total, minimum, before, after)
			}
			before = after
		}
	})
}

// The same holds for the concurrency limit.
func TestConcurrencySharesMoveNoMoreThanTheyMust(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		total := rapid.Uint32Range(1, 40).Draw(t, "total")
		f := cappedFunction(total)
		r := &Reservation{Function: f.Key()}
		nodes := map[NodeID]bool{}
		for i := range rapid.IntRange(1, 30).Draw(t, "changes") {
			n := NodeID(fmt.Sprint("n", rapid.IntRange(1, 12).Draw(t, "node")))
			if nodes[n] = !nodes[n]; !nodes[n] {
				delete(nodes, n)
			}
			if len(nodes) == 0 {
				continue
			}
			var list []NodeID
			for n := range nodes {
				list = append(list, n)
			}
			slices.Sort(list)
			before := r.shares()
			for range 2 { // once to release, once to reassign
				changes := SplitConcurrency(f, r, list, func(ReservedShare) bool { return true })
				next, reason := r.with(changes, int(total), Index(i+1))
				if reason != "" {
					t.Fatal(reason)
				}
				r = next
			}
			if got, minimum := movedBy(before, r.shares()), minMoved(before, list, int(total)); len(before) > 0 && got > minimum {
				t.Fatalf("%d of %d moved, %d had to: %v became %v", got, total, minimum, before, r.shares())
			}
		}
	})
}
