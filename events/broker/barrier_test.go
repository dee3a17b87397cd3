package broker_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

// Messages with and without keys are batched, retried and dead-lettered, while more arrive and the leader dies.
func TestNoMessagePassesABarrierInEitherDirection(t *testing.T) {
	t.Parallel()
	seed := testenv.Seed(t)
	testenv.Simulate(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newTestCluster(t, 3, clusterOptions{policy: func(string) events.Policy { return events.Policy{Serve: true, Ordered: true, Batch: 4} }})
		var leader *clustertest.Node
		testenv.Poll(t, func() (err error) { leader, err = f.leader(); return err })
		via := f.broker(slices.DeleteFunc(slices.Clone(f.Up()), func(n *clustertest.Node) bool { return n == leader })[0])
		const total = 150
		var barrier []bool
		var live []int
		var held []*events.Task
		number := func(task *events.Task) int { n, _ := strconv.Atoi(task.GetMessage().GetId()); return n }
		for began := time.Now(); len(barrier) < total || len(live) > 0; {
			if time.Since(began) > time.Hour {
				t.Fatalf("messages %v are stuck", live)
			}
			for range min(random.IntN(6), total-len(barrier)) {
				m := &eventspb.Message{Id: strconv.Itoa(len(barrier)), Key: []string{"", "a", "b"}[random.IntN(3)], Barrier: random.IntN(7) == 0}
				live, barrier = append(live, len(barrier)), append(barrier, m.GetBarrier())
				testenv.Poll(t, func() error {
					_, err := via.Append(t.Context(), &eventspb.Append{Queue: orders, Message: events.Encode(m), Dedup: m.GetId()})
					return err
				})
				if len(barrier) == total/2 {
					f.kill(leader)
				}
			}
			works, _ := via.Lease(t.Context(), &eventspb.LeaseRequest{Max: 8, WaitMs: 100}) // it fails during the election
			for _, w := range works {
				for _, task := range w.Tasks {
					if n := number(task); slices.ContainsFunc(live, func(m int) bool { return m < n && (barrier[m] || barrier[n]) }) {
						t.Fatalf("message %d came while %v were live; barriers: %v", n, live, barrier)
					}
				}
				held = append(held, w.Tasks...)
			}
			for len(held) > 0 && random.IntN(4) > 0 {
				s := &eventspb.Settle{Lease: held[0].GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE + eventspb.Verdict(random.IntN(4)), DelayMs: random.Int64N(200)}
				err := via.Settle(t.Context(), s)
				if err != nil && !errors.Is(err, events.ErrLeaseLost) {
					t.Fatal(err)
				} else if err == nil && (s.GetVerdict() == eventspb.Verdict_VERDICT_DONE || s.GetVerdict() == eventspb.Verdict_VERDICT_DEAD) {
					live = slices.DeleteFunc(live, func(n int) bool { return n == number(held[0]) })
				}
				held = held[1:]
			}
		}
	})
}
