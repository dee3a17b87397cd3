package blob

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/stats"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/rpcwait"
	"github.com/covey-dev/covey/test/testenv"
)

// slowLists is a transport whose responses to List begin after a round trip. A page then takes time to arrive.
type slowLists struct {
	Transport
	roundTrip, page time.Duration
}

func (l slowLists) List(ctx context.Context, node string, shard int) (Inventory, error) {
	if backoff.Sleep(ctx, l.roundTrip) && shard < shardCount {
		rpcwait.Handler{}.HandleRPC(ctx, &stats.InHeader{})
		backoff.Sleep(ctx, l.page)
	}
	if err := ctx.Err(); err != nil {
		return Inventory{}, err
	}
	return l.Transport.List(ctx, node, shard)
}

func TestCensusTellsASlowNodeFromASilentOne(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		roundTrip, page time.Duration
		unreachable     int
	}{
		"long queue":    {roundTrip: 4 * time.Second},
		"slow page":     {page: 2 * time.Minute},
		"withheld page": {page: 25 * time.Minute, unreachable: 1},
		"silent":        {roundTrip: time.Hour, unreachable: 1},
	} {
		t.Run(name, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				c := newCluster(t, "a", "b")
				c.reference(mustPut(t, c.stores["a"], content(1, 100)))
				s := c.open("a", func(cfg *Config) {
					cfg.Transport = slowLists{cfg.Transport, tc.roundTrip, tc.page}
					cfg.Slack = func(string) time.Duration { return 5 * time.Second }
				})
				if census, err := s.Census(t.Context(), true); err != nil || len(census.Unreachable) != tc.unreachable {
					t.Errorf("unreachable: %v, %v", census.Unreachable, err)
				}
			})
		})
	}
}

func TestOneSlowWriterLeavesAnOwnerToOthers(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a")
		owner, slow, quick := c.stores["a"], c.cache("slow", nil), c.cache("quick", nil)
		flowing := make(chan struct{})
		c.onGet = func(node string, _ int64, _ []byte) error {
			if node == "slow" {
				<-flowing
			}
			return nil
		}
		order := func(writer *Store, seed uint64) error {
			data := content(seed, 100)
			defer writer.inMemory.add(Sum(data), data)()
			return owner.ServeCopy(t.Context(), CopyOrder{Digest: Sum(data), Writer: writer.cfg.Self, From: writer.cfg.Self}, nil)
		}
		var copies sync.WaitGroup
		for seed := range uint64(receiveMax) {
			copies.Go(func() { _ = order(slow, seed) })
		}
		synctest.Wait()
		if err := order(quick, receiveMax); err != nil {
			t.Errorf("another writer: %v", err)
		}
		close(flowing)
		copies.Wait()
		if err := order(slow, receiveMax+1); err != nil {
			t.Errorf("the slow writer, afterwards: %v", err)
		}
	})
}
