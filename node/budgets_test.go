package node_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestABudgetWarnsAndThenStopsItsApp(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	deploy(t, c, "shop/echo", "echo", wire.FunctionSpec{})
	deploy(t, c, "ops/echo", "echo", wire.FunctionSpec{})
	deploy(t, c, "shop/warn", "echo", wire.FunctionSpec{})
	invoke := func(n *nodetest.Node, app string) error {
		call := plugins.NewCall("", app, "echo", "", []byte("{}"))
		result, err := n.Invoke(t.Context(), &call)
		result.Release()
		return err
	}
	// The warning reaches the queue as the record of a function that echoes it.
	must(cl.PutSource(t.Context(), "shop", "bus", "budgets", wire.SourceSpec{}, 0))
	must(cl.PutSource(t.Context(), "shop", "queue", "seen", wire.SourceSpec{}, 0))
	must(cl.PutTrigger(t.Context(), "shop", "warn", wire.TriggerSpec{Function: "warn", Bus: "budgets", OnSuccess: "queue/seen"}, 0))
	awaitRecord := func(text string, meanwhile func()) {
		t.Helper()
		testenv.Eventually(t, "a record with "+text, func() error {
			meanwhile()
			got, err := cl.Receive(t.Context(), "shop", "seen", wire.ReceiveRequest{WaitMS: 500})
			if err == nil && (len(got) == 0 || !strings.Contains(got[0].Text, text)) {
				return fmt.Errorf("received %+v", got)
			}
			return err
		})
	}
	awaitRecord("probe", func() { // the trigger subscribes a moment after it is created
		_, _ = cl.Publish(t.Context(), "shop", "bus", "budgets", wire.Publication{Event: wire.Event{Text: `"probe"`, ContentType: "application/json"}})
	})

	// Committed usage of this month counts, and that of the last month does not.
	now := time.Now().UTC()
	month := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, time.UTC)
	commit := func(seq uint64, hour time.Time, calls uint64) {
		t.Helper()
		on := c.Nodes[0].Cluster()
		must(on.Propose(t.Context(), &clusterpb.Command{Op: &clusterpb.Command_RecordUsage{RecordUsage: &clusterpb.RecordUsage{
			Node: string(on.ID()), Boot: 1000, Seq: seq, HourUnixMs: hour.UnixMilli(),
			Usage: []*clusterpb.Usage{{App: "shop", Function: "echo", Invocations: calls}},
		}}}))
	}
	commit(1, month.Add(-time.Hour), 1e6)
	commit(2, month, 8000)
	must(nil, cl.PutLimits(t.Context(), "shop", wire.Limits{BudgetCalls: 10_000, BudgetStop: true}, 0))
	awaitRecord(`"percent":80`, func() {})

	// Only together with the nodes' uncommitted calls is the budget used up.
	commit(3, month, 1999)
	for _, n := range c.Nodes {
		testenv.Eventually(t, "calls stop", func() error {
			err := invoke(n, "shop")
			if busy, ok := errors.AsType[*plugins.BusyError](err); ok && strings.Contains(busy.Reason, "monthly budget") {
				return nil
			}
			return errors.Join(errors.New("not stopped"), err)
		})
		testenv.Eventually(t, "another app runs", func() error { return invoke(n, "ops") })
	}
	apps, err := cl.Apps(t.Context())
	if err != nil || apps[len(apps)-1].BudgetReached != 100 {
		t.Errorf("apps %+v, %v", apps, err)
	}

	must(nil, cl.PutLimits(t.Context(), "shop", wire.Limits{BudgetCalls: 10_000}, 0))
	awaitRecord(`"percent":100`, func() {})
	testenv.Eventually(t, "calls resume", func() error { return invoke(c.Nodes[1], "shop") })
}
