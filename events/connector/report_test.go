package connector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// pair is two nodes that share a state and an event store. It has the connection shop/bus, which
// the trigger "orders" uses.
type pair struct {
	*statetest.Cluster
	t     *testing.T
	nodes [2]*pairNode
	lag   atomic.Uint64
}

type pairNode struct {
	*Manager
	log  bytes.Buffer
	feed *Feed
	sink Sink
	stop func()
}

// gauge returns the value of a metric's only series, or -1.
func (n *pairNode) gauge(name string) float64 {
	families, _ := n.cfg.Registerer.(prometheus.Gatherer).Gather()
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	return -1
}

// lagging is a server that answers, and has a backlog.
type lagging struct {
	Client
	lag *atomic.Uint64
}

func (lagging) Check(context.Context, *Feed) error           { return nil }
func (c lagging) Lag(context.Context, *Feed) (uint64, error) { return c.lag.Load(), nil }
func (lagging) Release(context.Context, *Feed) error         { return nil }
func (lagging) Close()                                       {}

func newPair(t *testing.T) *pair {
	p := &pair{Cluster: statetest.New(t), t: t}
	p.Node("a")
	p.Node("b")
	p.Do(state.Put(&clusterpb.Connection{App: "shop", Name: "bus", Url: "nats://bus"}))
	p.Do(state.Put(&clusterpb.Connection{App: "shop", Name: "chat", Url: "https://chat.example"}))
	p.Trigger(&clusterpb.Trigger{App: "shop", Name: "orders", Receiver: "chat", From: &clusterpb.Trigger_Jetstream{Jetstream: &clusterpb.Remote{Connection: "bus", Name: "ORDERS"}}})
	store := eventstest.New(t, func(string) events.Policy { return events.Policy{} })
	for i, member := range p.View().Members() {
		n := new(pairNode)
		var err error
		if n.Manager, err = New(Config{
			Engines: []Engine{{Name: "nats", Kinds: []string{"jetstream"}}},
			View:    p.View, Self: func() state.NodeID { return member.ID }, Ask: p.ask, Store: store,
			Logger: zerolog.New(zerolog.SyncWriter(&n.log)), Registerer: prometheus.NewRegistry(),
		}); err != nil {
			t.Fatal(err)
		}
		n.newClient = func(*clusterpb.Connection, *connectorpb.Envelope_Login) Client { return lagging{lag: &p.lag} }
		n.feed = n.feeds(p.View(), "")[0]
		n.sink, n.stop = n.Manager.sink(t.Context(), n.feed), n.track(n.feed)
		p.nodes[i] = n
	}
	return p
}

func (p *pair) ask(ctx context.Context, app string) (all []query.Result[map[string]Report]) {
	for i, n := range p.nodes {
		reply, err := n.Reports(ctx, app)
		all = append(all, query.Result[map[string]Report]{Member: p.View().Members()[i], Reply: reply, Err: err})
	}
	return all
}

// told returns what the first node's status says.
func (p *pair) told() string {
	if err := errors.Join(p.nodes[0].Statuses(p.t.Context(), "")[0].Problems()...); err != nil {
		return err.Error()
	}
	return ""
}

func (p *pair) expect(want string) {
	p.t.Helper()
	if got := p.told(); got != want {
		p.t.Fatalf("the status says\n%s\nwant\n%s", got, want)
	}
}

func inPair(t *testing.T, test func(t *testing.T, p *pair, a, b *pairNode)) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		p := newPair(t)
		test(t, p, p.nodes[0], p.nodes[1])
	})
}

func TestStatusHasTheProblemsOfAllNodes(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair, a, b *pairNode) {
		const prefix = "trigger/shop/orders cannot use connection shop/bus: "
		denied := errdefs.WithRemedy(errors.New("denied"), "grant READ")
		p.expect("")
		b.sink.Report("", errors.New("refused"))
		b.sink.Report("", denied)
		b.sink.Report("", denied)
		p.expect(prefix + "on b: denied; grant READ")
		if got := strings.Count(b.log.String(), "consumer failed"); got != 2 {
			t.Errorf("two different errors gave %d log lines", got)
		}
		a.sink.Report("", denied)
		p.expect(prefix + "on a, b: denied; grant READ")
		a.sink.Report("partition 3", errors.New("no leader"))
		a.sink.Report("", nil)
		b.stop()
		p.expect(prefix + "on a: partition 3: no leader; see `covey connection list shop`")
		a.sink.Report("partition 3", nil)
		p.expect("")
		a.sink.Report("group", denied)
		a.clearParts(a.feed) // its process was killed
		p.expect("")
	})
}

func TestStatusNamesABacklogWithoutAConsumer(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair, a, b *pairNode) {
		p.lag.Store(5)
		p.expect("")
		time.Sleep(startGrace)
		for _, how := range []func(){func() {}, b.stop} { // first it hangs, then it ends
			if how(); !strings.Contains(p.told(), "no node consumes it") {
				t.Fatalf("the status says %q", p.told())
			}
			b.stop()
			b.stop = b.track(b.feed)
			b.sink.Report("", nil)
			time.Sleep(startGrace)
			p.expect("")
		}
	})
}

func TestIncidentsStayUntilCleared(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair, a, b *pairNode) {
		record := func(n *pairNode, text string) {
			if err := n.sink.Incident(t.Context(), errors.New(text)); err != nil {
				t.Error(err)
			}
		}
		record(b, "a gap")
		record(a, "a gap")
		p.expect("trigger/shop/orders had an incident: at " + time.Now().UTC().Format(time.RFC3339) + " on b: a gap; check the data, then run `covey connection clear shop/bus`")

		var work sync.WaitGroup
		for i := range 5 {
			work.Go(func() { record(p.nodes[i%2], fmt.Sprint("gap ", i)) })
		}
		work.Wait()
		leading, resign := context.WithCancel(t.Context())
		work.Go(func() { a.exportMetrics(leading) })
		time.Sleep(metricsInterval + time.Second)
		if incidents, up := a.gauge("covey_connection_incidents"), a.gauge("covey_connection_up"); incidents != 6 || up != 1 {
			t.Errorf("the metrics have %v incidents, and up is %v", incidents, up)
		}
		b.sink.Report("", errors.New("denied"))
		if time.Sleep(metricsInterval); a.gauge("covey_connection_up") != 0 {
			t.Error("another node's problem is not in the metrics")
		}
		b.sink.Report("", nil)
		resign()
		work.Wait()

		if err := b.ClearIncidents(t.Context(), "shop", "bus"); err != nil {
			t.Fatal(err)
		}
		p.expect("")
		record(a, "a gap")
		a.release(t.Context(), p.View(), a.feed)
		p.expect("")
	})
}

func TestAHostilePluginCannotFloodTheStatus(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair, _, b *pairNode) {
		huge := "\x1b[2J\ncritical \u202e\xff" + strings.Repeat("é", 1<<10)
		for i := range 1000 {
			err := errdefs.WithRemedy(fmt.Errorf("%d%s", i, huge), huge)
			b.sink.Report(fmt.Sprint(i, huge), err)
			if err := b.sink.Incident(t.Context(), err); err != nil {
				t.Fatal(err)
			}
		}
		told := p.told()
		if len(told) > 20<<10 || strings.ContainsAny(told, "\x1b\u202e") || !utf8.ValidString(told) || strings.Contains(told, "\ncritical") || !strings.Contains(told, "more parts fail") {
			t.Errorf("the status has %d bytes: %.2000q", len(told), told)
		}
		item, err := b.cfg.Store.Get(t.Context(), incidentsOf("shop"), b.feed.Group)
		if writes := item.GetRevision() - item.GetCreated(); err != nil || writes > maxIncidents || b.log.Len() > 256<<10 {
			t.Errorf("%d writes and %d bytes of log: %v", writes, b.log.Len(), err)
		}
	})
}
