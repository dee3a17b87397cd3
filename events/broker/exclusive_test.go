package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/test/testenv"
)

func jobMessage(id string) *eventspb.Append {
	return &eventspb.Append{Queue: "async/app/job", Message: events.Encode(&eventspb.Message{Id: id}), Dedup: id}
}

func TestCutOffNodeStopsBeforeAnExclusiveMessageIsRedelivered(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leader=", leads), func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				f := newTestCluster(t, 3, clusterOptions{policy: func(string) events.Policy { return events.Policy{Serve: true, Exclusive: true} }})
				var leader *clustertest.Node
				testenv.Eventually(t, "append", func() (err error) {
					if leader, err = f.leader(); err == nil {
						_, err = f.broker(leader).Append(t.Context(), jobMessage("a"))
					}
					return err
				})
				lease := func(n *clustertest.Node) (task *events.Task) {
					testenv.Within(t, 5*time.Minute, "lease", func() error {
						works, err := f.broker(n).Lease(t.Context(), &eventspb.LeaseRequest{Max: 1, WaitMs: 5000})
						if len(works) == 0 {
							return errors.Join(errors.New("no message"), err)
						}
						task = works[0].Tasks[0]
						return nil
					})
					return task
				}
				others := slices.DeleteFunc(slices.Clone(f.Up()), func(n *clustertest.Node) bool { return n == leader })
				holder := map[bool]*clustertest.Node{true: leader, false: others[0]}[leads]
				first := lease(holder)
				f.Isolate(holder)
				defer f.Heal(holder)
				lease(others[1])
				if cause := context.Cause(first.Revoked); !errors.Is(cause, events.ErrLeaseLost) {
					t.Errorf("two nodes hold the message; the first one's task has the cause %v", cause)
				}
			})
		})
	}
}

func TestExclusiveLeaseLastsAndOccupiesASlot(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var slots atomic.Int32
		slots.Store(1)
		broker := eventstest.New(t, func(string) events.Policy {
			placement := events.Placement{Slots: func(string) int { return int(slots.Load()) }}
			return events.Policy{Serve: true, Exclusive: true, Place: func(*eventspb.Stored) events.Placement { return placement }}
		})
		synctest.Wait() // or the leader takes the messages for inherited ones
		if _, err := broker.Append(t.Context(), jobMessage("a"), jobMessage("b")); err != nil {
			t.Fatal(err)
		}
		lease := func() []*events.Work {
			works, _ := broker.Lease(t.Context(), &eventspb.LeaseRequest{Max: 2, WaitMs: 5000})
			return works
		}
		first := lease()
		time.Sleep(time.Hour)
		if second := lease(); len(first) != 1 || len(second) != 0 || first[0].Tasks[0].Revoked.Err() != nil {
			t.Fatalf("with one slot, got %v and an hour later %v", first, second)
		}
		time.AfterFunc(time.Second, func() { slots.Store(2) })
		if second := lease(); len(second) != 1 || second[0].Tasks[0].GetMessage().GetId() != "b" {
			t.Fatalf("with two slots, got %v", second)
		}
	})
}
