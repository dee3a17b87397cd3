package invocation

import (
	"context"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/node/api/httpserver"
	"github.com/covey-dev/covey/node/api/socket"
	"github.com/covey-dev/covey/test/testenv"
)

// loneCluster only lets a query register itself.
type loneCluster struct{ query.Cluster }

func (loneCluster) RegisterService(*grpc.ServiceDesc, any) {}
func (loneCluster) Require(query.Role, ...string)          {}

// stalledQueue accepts no call.
type stalledQueue struct{ Async }

func (stalledQueue) Accept(ctx context.Context, _ string, _ ...*dispatch.Submission) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestLostDisconnectsAreLoggedOncePerMinute(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		hub, err := socket.NewHub(loneCluster{}, 0, prometheus.NewRegistry())
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		s := &Handler{Async: stalledQueue{}, Sockets: hub, Drain: httpserver.NewDrain(), Logger: zerolog.New(&log).Level(zerolog.InfoLevel)}
		s.Drain.Start()
		ws := &webSocket{s: s, trigger: &clusterpb.Trigger{App: "shop", Function: "chat"}, request: format.Request{Connection: &format.Connection{}}}
		for range 20 { // each takes storeTimeout
			ws.disconnect(t.Context(), 1001, "")
		}
		if got := log.String(); strings.Count(got, `"function":"shop/chat"`) != 2 {
			t.Errorf("the log has %q, want two lines", got)
		}
	})
}
