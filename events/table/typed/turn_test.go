package typed

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

// distant is the broker as a node sees it whose commits take time.
type distant struct {
	Items
	delay time.Duration
}

func (d distant) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	<-time.After(d.delay)
	return d.Items.Commit(ctx, txn)
}

func TestDistantWritersOfABusyItemGetTheirShare(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		f := newFixture(t, "")
		table := f.table()
		var total atomic.Int64
		var writers sync.WaitGroup
		updates := make([]int, 3)
		for node := range updates {
			s := New(distant{f.broker, time.Duration(1+10*node) * time.Millisecond}, f.control, time.Now)
			writers.Go(func() {
				for n := total.Add(1); n <= 150; n = total.Add(1) {
					w := f.planPut(table, item("hot", 0, "n", int(n)))
					w.WantOld = true
					if _, err := s.Write(f.ctx, Token{}, w); err != nil {
						t.Error(err)
					}
					updates[node]++
				}
			})
		}
		writers.Wait()
		if 2*slices.Min(updates) < slices.Max(updates) {
			t.Errorf("the nodes made %v updates", updates)
		}
	})
}

func TestSlowCommitSucceedsAndTheNextWriterIsRefused(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		f := newFixture(t, "")
		s := New(distant{f.broker, time.Minute}, f.control, time.Now)
		first, second := f.increment(item("a", 1)), f.increment(item("a", 1))
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			if _, err := s.Write(f.ctx, Token{}, first); err != nil {
				t.Errorf("the slow write: %v", err)
			}
		})
		synctest.Wait()
		if _, err := s.Write(f.ctx, Token{}, second); !errors.Is(err, ErrContended) {
			t.Errorf("the write behind it: %v", err)
		}
	})
}
