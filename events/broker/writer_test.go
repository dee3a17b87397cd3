package broker

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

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

// thinLog is a proposer whose followers are behind a link of 4 KiB/s. If stuck is set, they never respond.
type thinLog struct {
	proposer
	stuck bool
}

func (p thinLog) propose(ctx context.Context, txns []*eventspb.Txn, _ bool) ([]*eventspb.TxnResult, error) {
	var replicated <-chan time.Time
	if !p.stuck {
		replicated = time.After(time.Duration(proto.Size(txns[0])>>12) * time.Second)
	}
	select {
	case <-replicated:
		return make([]*eventspb.TxnResult, len(txns)), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestLargeBatchHasTimeToReachSlowFollowers(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		for stuck, want := range map[bool]error{false: nil, true: context.DeadlineExceeded} {
			w := newWriter(thinLog{stuck: stuck})
			_, err := w.commit(t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{{Message: make([]byte, batchBytes)}}})
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			w.close()
		}
	})
}
