package dispatch

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestOnlyQuickCallsShareTheirCommits(t *testing.T) {
	const calls = 500
	for _, tc := range []struct {
		name        string
		took        time.Duration
		least, most int
		// loseOne refuses each transaction that has several results, as if one of its leases had been lost.
		loseOne bool
	}{
		{"quick", time.Millisecond, 1, calls / 4, false},
		{"slow", 100 * time.Millisecond, calls, calls, false},
		{"quick, with lost leases", time.Millisecond, calls, calls, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				var commits atomic.Int32
				b.limited(1, tc.took)
				b.fakeBroker.mu.Lock()
				b.fail = func(txn *eventspb.Txn) error {
					if tc.loseOne && len(txn.GetPuts()) > 1 {
						return events.ErrLeaseLost
					}
					if len(txn.GetPuts()) > 0 {
						commits.Add(1)
					}
					return nil
				}
				b.fakeBroker.mu.Unlock()
				for i := range calls {
					b.call(t, fmt.Sprint("r", i), nil)
				}
				time.Sleep(2*calls*tc.took + time.Second)
				synctest.Wait()
				for i := range calls {
					if r := b.result(t, fmt.Sprint("r", i)); r.Status != StatusSucceeded || r.Attempts != 1 {
						t.Fatalf("result %+v", r)
					}
				}
				if n := int(commits.Load()); n < tc.least || n > tc.most {
					t.Errorf("%d commits for %d calls, want %d to %d", n, calls, tc.least, tc.most)
				}
			})
		})
	}
}

func TestSingleCallsShareTheirCommitsOnlyIfTheyAreUnhurried(t *testing.T) {
	const calls = 30
	for unhurried, want := range map[bool]int32{false: calls, true: calls / 3} {
		t.Run(fmt.Sprint(unhurried), func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				var commits atomic.Int32
				b.limited(8, time.Microsecond)
				b.fakeBroker.mu.Lock()
				b.unhurried = unhurried
				b.fail = func(txn *eventspb.Txn) error {
					commits.Add(int32(min(len(txn.GetPuts()), 1)))
					return nil
				}
				b.fakeBroker.mu.Unlock()
				for i := range calls {
					b.call(t, fmt.Sprint("r", i), nil)
					time.Sleep(unhurriedFor * 2 / 5)
				}
				time.Sleep(unhurriedFor)
				if r := b.result(t, fmt.Sprint("r", calls-1)); r.Status != StatusSucceeded || commits.Load() != want {
					t.Errorf("unhurried %v: %d commits, want %d; the last result is %+v", unhurried, commits.Load(), want, r)
				}
			})
		})
	}
}
