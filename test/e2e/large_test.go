package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// A cluster of 25 nodes loses six. Whenever the status says that two nodes may fail, the test kills
// the two that matter most: the leader and another voter. Calls and events flow all the time.
func TestSoakLargeClusterOutlastsItsLeaderAndFiveMoreNodes(t *testing.T) {
	testenv.Slow(t)
	nodes, waves := testenv.Size(9, 25), testenv.Size(1, 3)
	c := newClusterWith(t, nodes, func(int) []string { return []string{"--runtimes", "plugin"} })
	c.awaitRoomForTwoFailures()
	// The function is idempotent, so not even the calls on a dying node may fail.
	c.deploy("steady", wire.FunctionSpec{Idempotent: true, TimeoutMS: 10_000, MinInstances: uint32(nodes)})
	calls := startLoad(c, 6, "steady")
	defer calls.finish()
	cl := c.client()
	_, err := cl.PutSource(t.Context(), "default", "stream", "written", wire.SourceSpec{}, 0)
	check(t, err)
	writing, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	var accepted []string
	writer.Go(func() { accepted = publish(writing, cl, "writer") })

	for wave := range waves {
		c.awaitRoomForTwoFailures()
		for _, n := range c.leaderAndVoter() {
			n.kill()
		}
		t.Logf("%s leads the remaining %d nodes", c.leader().name, len(c.up()))
		c.servesNewCode(fmt.Sprint("after-", wave))
	}
	c.awaitRoomForTwoFailures()
	stop()
	writer.Wait()
	entries := calls.finish()
	t.Logf("%d calls, %d accepted events", len(entries), len(accepted))
	if failed := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.err == nil }); len(failed) > 0 {
		t.Errorf("%d calls failed, the first at %v: %v", len(failed), failed[0].end, failed[0].err)
	}

	found := readAll(t, cl)["writer"]
	found = slices.DeleteFunc(found, func(text string) bool { return !slices.Contains(accepted, text) })
	if len(accepted) == 0 || !slices.Equal(found, accepted) {
		t.Errorf("the stream has %d of %d accepted events, want each once and in order", len(found), len(accepted))
	}
}

// awaitRoomForTwoFailures waits until the status has noticed all dead nodes, and states a tolerance of two.
func (c *cluster) awaitRoomForTwoFailures() {
	c.t.Helper()
	cl := c.client(c.up()...)
	await(c.t, 2*formTime, "two nodes may fail", func() error {
		time.Sleep(time.Second) // sleeps because each status makes work for every node
		s, err := cl.Status(c.t.Context())
		if err != nil {
			return err
		}
		if s.Alive != len(c.up()) || s.FaultTolerance != 2 {
			return fmt.Errorf("%d nodes are alive, and %d may fail: %v", s.Alive, s.FaultTolerance, s.Warnings)
		}
		return nil
	})
}

// leaderAndVoter returns the leader and another running voter.
func (c *cluster) leaderAndVoter() []*node {
	c.t.Helper()
	leader := c.leader()
	list, err := c.client(leader).Nodes(c.t.Context())
	check(c.t, err)
	for _, n := range c.others(leader) {
		if slices.ContainsFunc(list, func(s wire.NodeStatus) bool { return s.Name == n.name && s.Role == "voter" }) {
			return []*node{leader, n}
		}
	}
	c.t.Fatalf("only the leader votes: %+v", list)
	return nil
}

// servesNewCode deploys code that no node has, calls it through every running node, and lets it process an event.
func (c *cluster) servesNewCode(name string) {
	t, cl := c.t, c.client(c.up()...)
	t.Helper()
	program, err := os.ReadFile(functionBin)
	check(t, err)
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, append(program, name...), 0o600))
	nodetest.Deploy(t, cl, name, path, wire.FunctionSpec{})
	for _, n := range c.up() {
		mustCall(t, c.client(n), name, ledger.Order{Op: ledger.OpNote}, nil)
	}

	done := name + "-done"
	for _, queue := range []string{name, done} {
		_, err = cl.PutSource(t.Context(), "default", "queue", queue, wire.SourceSpec{}, 0)
		check(t, err)
	}
	_, err = cl.PutTrigger(t.Context(), "default", name, wire.TriggerSpec{Function: name, Queue: name, OnSuccess: "queue/" + done}, 0)
	check(t, err)
	event := wire.Event{ContentType: "application/json", Text: fmt.Sprintf(`{"op":%q}`, ledger.OpNote)}
	_, err = cl.Publish(t.Context(), "default", "queue", name, wire.Publication{Event: event})
	check(t, err)
	testenv.Until(t, name+" has processed the event", func() bool {
		records, err := cl.Receive(t.Context(), "default", done, wire.ReceiveRequest{WaitMS: 1000})
		return err == nil && len(records) > 0
	})
}
