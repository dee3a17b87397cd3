package node_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestLateOperationsDoNotReachASuccessor(t *testing.T) {
	t.Parallel()
	c, ctx := nodetest.Start(t, 1), t.Context()
	n, cl := c.Nodes[0], c.Client()
	defer cl.Close()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fill := func() *nodetest.Writes {
		w := nodetest.StartWrites(t, cl, "x", 0)
		w.Await(3, testenv.Timeout)
		must(nil, w.Stop())
		return w
	}
	fill()
	must(cl.PutItem(ctx, "default", "x", "old", nil, client.ItemWrite{}))
	held, err := cl.Receive(ctx, "default", "x", wire.ReceiveRequest{Max: 1, WaitMS: testenv.Timeout.Milliseconds()})
	must(nil, err)
	before := n.Cluster().View()
	for _, s := range before.Sources("default", "") {
		must(nil, n.Cluster().Submit(ctx, state.DeleteStored(s)))
	}
	secondHalf := trigger.Follow(before, n.Cluster().View(), "default")

	successors := fill()
	if _, _, err := cl.Item(ctx, "default", "x", "old"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the successor has an old item: %v", err)
	}
	if err := cl.Settle(ctx, "default", "x", wire.Settlement{Lease: held[0].Lease, Verdict: "done"}); err == nil {
		t.Error("an old lease has settled a message of the successor")
	}
	for _, s := range before.Sources("default", "") { // as a node would that lags
		name := events.SourceName(s)
		_, read := n.Events().Get(ctx, name, "old")
		_, write := n.Events().Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: name, Key: "late"}}})
		if !errors.Is(read, events.ErrDeleted) || !errors.Is(write, events.ErrDeleted) {
			t.Errorf("a late read of %s returned %v, and a late write %v", name, read, write)
		}
		if err := n.Cluster().Submit(ctx, state.DeleteStored(s)); err == nil {
			t.Errorf("a late deletion of %s was accepted", name)
		}
	}
	for _, txn := range secondHalf {
		must(n.Events().Commit(ctx, txn))
	}
	successors.ReadBack(testenv.Timeout)
	if page, err := readPage(c, n, "/metrics"); err != nil || !strings.Contains(page, `queue="queue/default/x"`) || strings.Contains(page, "/x#") {
		t.Errorf("the metrics lack the queue's plain name: %v", err)
	}
}
