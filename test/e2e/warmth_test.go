package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

func startsIn(delay string) wire.FunctionSpec {
	return wire.FunctionSpec{Concurrency: 1, Env: map[string]string{ledger.StartVariable: delay}}
}

// placements returns where a version has ready instances, as one node sees it.
func (c *cluster) placements(via *node, function string, version uint64) ([]wire.Placement, error) {
	f, err := c.client(via).Function(c.t.Context(), "default", function)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(f.Placements, func(p wire.Placement) bool { return p.Version != version || p.Instances == 0 }), nil
}

// awaitPlacements waits until they are as described.
func (c *cluster) awaitPlacements(via *node, function string, version uint64, what string, ok func([]wire.Placement) bool) (found []wire.Placement) {
	c.t.Helper()
	await(c.t, testenv.Timeout, what, func() (err error) {
		if found, err = c.placements(via, function, version); err == nil && !ok(found) {
			return fmt.Errorf("the placements are %+v", found)
		}
		return err
	})
	return found
}

func (c *cluster) named(name string) *node {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == name })]
}

func TestSpareServesAfterACrashAndIsReplaced(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	c.deploy("slow", startsIn("1500ms"))
	note := ledger.Order{Op: ledger.OpNote}
	mustCall(t, c.client(), "slow", note, nil)
	isSpare := func(p wire.Placement) bool { return strings.Contains(p.Warmth, "a spare") }
	onTwoNodes := func(all []wire.Placement) bool { return len(all) == 2 && slices.ContainsFunc(all, isSpare) }
	found := c.awaitPlacements(c.nodes[0], "slow", 1, "a second node has a spare", onTwoNodes)
	at := slices.IndexFunc(found, isSpare)
	spare := c.named(found[at].Name)
	if text := c.covey("describe", "slow", "--data-dir", spare.dir); !regexp.MustCompile(" on " + spare.name + ": .*a spare in case a node fails").MatchString(text) {
		t.Errorf("the description is:\n%s", text)
	}

	c.named(found[1-at].Name).kill()
	if mustCall(t, c.client(spare), "slow", note, nil).Cold {
		t.Error("the call after the crash waited for a start")
	}
	c.awaitPlacements(spare, "slow", 1, "the third node has a spare", onTwoNodes)
}

func TestNodeServesUntilItsSuccessorIsWarm(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	c.deploy("slow", startsIn("600ms")) // too quick for a spare
	var out []*node
	for _, remove := range []func(*node){
		func(n *node) { check(t, c.client().Drain(t.Context(), n.name, true)) },
		(*node).stop,
	} {
		ran := mustCall(t, c.client(c.others(out...)...), "slow", ledger.Order{Op: ledger.OpNote}, nil).Node
		home := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return c.id(n) == ran })]
		remove(home)
		out = append(out, home)
		// The first complete answer counts, because the successor must be ready by now.
		rest := c.others(out...)
		warm := slices.ContainsFunc(rest, func(n *node) bool {
			all := c.awaitPlacements(n, "slow", 1, "the node answers", func([]wire.Placement) bool { return true })
			return slices.ContainsFunc(all, func(p wire.Placement) bool { return p.Name == n.name })
		})
		if !warm {
			t.Fatalf("%s has left before another node was warm", home.name)
		}
	}
}

func TestInstancesOfAPageReturnAfterARestartAndADeploy(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	n := c.nodes[0]
	c.deploy("page", startsIn("300ms"))
	remembered := func(all []wire.Placement) bool {
		var needed int
		if len(all) > 0 {
			_, _ = fmt.Sscanf(all[0].Warmth, "recent peak of instances: %d", &needed) // 0 if it says something else
		}
		return needed >= 4 && all[0].Instances >= needed
	}
	c.awaitPlacements(n, "page", 1, "the page is remembered", func(all []wire.Placement) bool {
		if remembered(all) {
			return true
		}
		var page sync.WaitGroup
		for range 8 {
			page.Go(func() {
				if _, err := call(t.Context(), c.client(), "page", ledger.Order{Op: ledger.OpNote, HoldMS: 1000}, nil); err != nil {
					t.Error(err)
				}
			})
		}
		page.Wait()
		return false
	})
	n.stop()
	n.start()
	c.awaitPlacements(n, "page", 1, "the instances return after the restart", remembered)
	c.deploy("page", startsIn("301ms"))
	c.awaitPlacements(n, "page", 2, "the new version gets as many", remembered)
}
