package broker

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

// slowLog is a proposer that records the dedup keys in each batch.
type slowLog struct {
	mu       sync.Mutex
	together [][]string
}

func (p *slowLog) propose(_ context.Context, txns []*eventspb.Txn, _ bool) ([]*eventspb.TxnResult, error) {
	time.Sleep(time.Second)
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []string
	for _, txn := range txns {
		all = append(all, txn.GetDedup())
	}
	p.together = append(p.together, all)
	return make([]*eventspb.TxnResult, len(txns)), nil
}

func (p *slowLog) readBarrier(context.Context) error { return nil }

func TestCallIsNeverSplitAcrossBatches(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		p := &slowLog{}
		w := newWriter(p)
		large := []*eventspb.Append{{Message: bytes.Repeat([]byte("x"), batchBytes*2/5)}}
		var commits sync.WaitGroup
		for _, call := range [][]string{{"first"}, {"other"}, {"a", "b"}} {
			commits.Go(func() {
				var txns []*eventspb.Txn
				for _, dedup := range call {
					txns = append(txns, &eventspb.Txn{Appends: large, Dedup: dedup})
				}
				if results, err := w.commit(t.Context(), txns...); err != nil || len(results) != len(call) {
					t.Errorf("%v: %v, %v", call, results, err)
				}
			})
			synctest.Wait()
		}
		commits.Wait()
		w.close()
		if !slices.ContainsFunc(p.together, func(batch []string) bool { return slices.Contains(batch, "a") && slices.Contains(batch, "b") }) {
			t.Errorf("proposed as %v", p.together)
		}
	})
}
