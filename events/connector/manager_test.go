package connector

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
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

// slowBlobs takes an hour to store a blob.
type slowBlobs struct{ dispatch.Blobs }

func (slowBlobs) Put(ctx context.Context, r io.Reader) (string, int64, error) {
	<-time.After(time.Hour) // sleeps in fake time
	size, err := io.Copy(io.Discard, r)
	return strings.Repeat("a", 64), size, errors.Join(err, ctx.Err())
}

func TestLargeEventMayBeStoredSlowly(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair, a, _ *pairNode) {
		a.cfg.Blobs = slowBlobs{}
		a.cfg.Engines[0].Copies = true
		source := &clusterpb.Source{App: "shop", Kind: string(state.PostgresSource), Name: "db", Connection: "bus", Tables: []string{"t"}}
		p.Source(source)
		feeds := a.feeds(p.View(), "shop")
		copied := feeds[slices.IndexFunc(feeds, func(f *Feed) bool { return f.Trigger == nil })]
		large := &eventspb.Message{Id: "1", Body: make([]byte, events.MaxInlineBody+1)}
		if _, err := a.commit(t.Context(), copied, Checkpoint{}, []*eventspb.Message{large}); err != nil {
			t.Error(err)
		}
	})
}
