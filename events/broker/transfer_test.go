package broker_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// served serves every queue. Its leases are long, because a busy machine can delay
// renewal.
func served(string) events.Policy { return events.Policy{Serve: true, Lease: time.Minute} }

// message returns an append that is safe to retry.
func message(queue, id, key string) *eventspb.Append {
	return &eventspb.Append{Queue: queue, Dedup: id, Message: events.Encode(&eventspb.Message{Id: id, Key: key, Body: []byte(id)})}
}

// leaseN leases n messages through a node.
func leaseN(t *testing.T, m *member, n int) []*events.Task {
	t.Helper()
	var tasks []*events.Task
	testenv.Eventually(t, "get messages", func() error {
		got, err := m.Lease(t.Context(), &eventspb.LeaseRequest{Max: int32(n - len(tasks)), WaitMs: 500})
		for _, w := range got {
			tasks = append(tasks, w.Tasks...)
		}
		if err == nil && len(tasks) < n {
			err = fmt.Errorf("got %d messages, want %d", len(tasks), n)
		}
		return err
	})
	return tasks
}

func TestLeaderTransferDoesNotRedeliver(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newTestCluster(t, 3, clusterOptions{policy: served})
		const jobs = 9
		var batch []*eventspb.Append
		for i := range jobs {
			batch = append(batch, message("async/shop/slow", fmt.Sprint("job-", i), ""))
		}
		brokers := f.Up()
		if _, err := f.broker(brokers[0]).Append(t.Context(), batch...); err != nil {
			t.Fatal(err)
		}
		var running []*events.Task
		for _, n := range brokers {
			running = append(running, leaseN(t, f.broker(n), jobs/len(brokers))...)
		}
		for i := range 20 {
			var before *clustertest.Node
			testenv.Eventually(t, "transfer leadership", func() (err error) {
				if before, err = f.leader(); err != nil {
					return err
				}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				return f.broker(before).TransferLeadership(ctx)
			})
			// New messages are delivered immediately, and leased ones are not redelivered.
			id := fmt.Sprint("new-", i)
			if _, err := f.broker(before).Append(t.Context(), message("async/shop/quick", id, "")); err != nil {
				t.Fatal(err)
			}
			for _, task := range leaseN(t, f.broker(brokers[i%len(brokers)]), 1) {
				if got := task.GetMessage().GetId(); got != id {
					t.Fatalf("after transfer %d, got %s, want %s", i, got, id)
				}
				settle(t, f.broker(brokers[i%len(brokers)]), task)
			}
		}
		for i, task := range running {
			if err := context.Cause(task.Revoked); err != nil {
				t.Errorf("the lease on %s was lost: %v", task.GetMessage().GetId(), err)
			}
			settle(t, f.broker(brokers[i/(jobs/len(brokers))]), task)
		}
		got, err := f.broker(brokers[0]).Lease(t.Context(), &eventspb.LeaseRequest{Max: jobs, WaitMs: 100})
		if err != nil || len(got) > 0 {
			t.Fatalf("after settling everything, got %v, %v", got, err)
		}
	})
}

// settle settles a lease, retrying after an unknown outcome.
func settle(t *testing.T, m *member, task *events.Task) {
	t.Helper()
	err := m.Settle(t.Context(), &eventspb.Settle{Lease: task.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE})
	if err != nil && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
		t.Fatalf("settle %s: %v", task.GetMessage().GetId(), err)
	}
}
