package connector

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/connector/connectorpb"
)

var errNoTable, errSilent = errors.New("there is no table t"), errors.New("the server is silent")

// tableless is a server that takes some time to say that a table is missing. Like an engine in its
// own process, its client gives up before the caller's deadline.
type tableless struct {
	lagging
	latency *time.Duration
}

func (c tableless) Lag(ctx context.Context, _ *Feed) (uint64, error) {
	deadline, _ := ctx.Deadline()
	select {
	case <-time.After(*c.latency):
		return 0, errNoTable
	case <-time.After(engineTimeout(deadline)):
		return 0, errSilent
	}
}

func TestAwaitSourceReportsTheServersLastAnswer(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair, a, _ *pairNode) {
		var latency time.Duration
		a.newClient = func(*clusterpb.Connection, *connectorpb.Envelope_Login) Client { return tableless{latency: &latency} }
		source := &clusterpb.Source{App: "shop", Kind: string(state.PostgresSource), Name: "db", Connection: "bus", Tables: []string{"t"}}
		p.Source(source)
		// With some of these latencies, the wait ends during an attempt.
		for ; latency < 2*time.Second; latency += 7 * time.Millisecond {
			if err := a.AwaitSource(t.Context(), state.SourceKeyOf(source), 1); !errors.Is(err, errNoTable) {
				t.Fatalf("with a latency of %v: %v", latency, err)
			}
		}
		latency = time.Hour
		if err := a.AwaitSource(t.Context(), state.SourceKeyOf(source), 1); !errors.Is(err, errSilent) {
			t.Errorf("without any answer: %v", err)
		}
	})
}
