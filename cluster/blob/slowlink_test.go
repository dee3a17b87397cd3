package blob

import (
	"context"
	"testing"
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
		"long queue": {roundTrip: 4 * time.Second},
		"slow page":  {page: 2 * time.Minute},
		"silent":     {roundTrip: time.Hour, unreachable: 1},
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
