package broker

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// TestBatchesGrowWhileOthersAreInFlight blocks all flushes until every item has been
// added.
func TestBatchesGrowWhileOthersAreInFlight(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		parts []int // item sizes, in percent of a full batch
		left  [][]int
		last  [][]int // batches sent after the first ones complete
	}{
		{"small", []int{1, 2, 3}, [][]int{{1}}, [][]int{{2, 3}}},
		{"full", []int{1, 60, 50, 40}, [][]int{{1}, {60}}, [][]int{{50, 40}}},
		{"many", slices.Repeat([]int{100}, maxWorkers+2), slices.Repeat([][]int{{100}}, maxWorkers), [][]int{{100}, {100}}},
		{"larger than a batch", []int{170, 1}, [][]int{{170}}, [][]int{{1}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			testenv.FakeTime(t, func(t *testing.T) {
				batches, arrive := make(chan []int, 10), make(chan struct{})
				g := &batcher[int]{flush: func(batch []int) {
					batches <- batch
					<-arrive
				}}
				for _, part := range c.parts {
					if err := g.add(sized[int]{part, part * batchBytes / 100}); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				check := func(when string, want [][]int) {
					t.Helper()
					var got [][]int
					for len(batches) > 0 {
						got = append(got, <-batches)
					}
					if diff := cmp.Diff(want, got); diff != "" {
						t.Errorf("%s: %s", when, diff)
					}
				}
				check("in flight", c.left)
				close(arrive)
				g.close()
				g.wg.Wait()
				check("after them", c.last)
			})
		})
	}
}

func TestBatcherBacklogIsBounded(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		arrive := make(chan struct{})
		g := &batcher[int]{flush: func([]int) { <-arrive }}
		add := func(when string, want error, size int) {
			t.Helper()
			if err := g.add(sized[int]{size: size}); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", when, err, want)
			}
			synctest.Wait()
		}
		for range maxWorkers {
			add("in flight", nil, maxWaitingBytes)
		}
		add("waits", nil, maxWaitingBytes-1)
		add("too much", errdefs.ErrOverloaded, 2)
		add("the rest", nil, 1)
		close(arrive)
		g.close()
		add("after close", events.ErrUnavailable, 1)
		g.wg.Wait()
	})
}

func TestPartialBatchDoesNotWaitForADistantOne(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		const roundTrip = 160 * time.Millisecond
		g := &batcher[time.Time]{flush: func(batch []time.Time) {
			if waited := time.Since(batch[0]); waited > linger {
				t.Errorf("an item waited %v", waited)
			}
			time.Sleep(roundTrip)
		}}
		for i := range 100 { // in pairs, 60 a second
			if err := g.add(sized[time.Time]{time.Now(), 100}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Duration(1+i%2*31) * time.Millisecond)
		}
		g.close()
		g.wg.Wait()
	})
}
