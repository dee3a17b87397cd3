package node

import (
	"context"
	"net"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/connector/jetstream"
	"github.com/covey-dev/covey/events/connector/kafka"
	"github.com/covey-dev/covey/events/connector/postgres"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/egress"
)

// engines lists the kinds of servers that connections can name.
func engines() []connector.Engine {
	return []connector.Engine{kafka.Engine(), jetstream.Engine(), postgres.Engine()}
}

// openConnections creates the clients and consumers of connections, and the broker that uses them.
func (n *Node) openConnections(out *egress.Client) (err error) {
	n.connected.Builtin = n.events
	reports := query.New(n.cluster, "Consumers", query.Member, query.Timeout, func(ctx context.Context, app string) (map[string]connector.Report, error) {
		return n.connected.Manager.Reports(ctx, app)
	})
	n.connected.Manager, err = connector.New(connector.Config{
		Engines: engines(), View: n.cluster.View, Self: n.cluster.ID, Changed: n.cluster.Changed, Secret: n.keys.secrets.Value,
		Consuming: func(view *state.View) bool {
			self := view.Member(n.cluster.ID())
			return self != nil && !self.Draining
		},
		Dial: n.connectionDialer(out), Ask: reports.Live,
		Process: func(ctx context.Context, w *events.Work) ([]*eventspb.Settle, error) {
			return n.dispatch.Process(ctx, w)
		},
		Policy: n.eventPolicy, Store: n.events, Blobs: contentStore{n.quotas}, Logger: n.cfg.Logger, Registerer: n.registry,
	})
	return err
}

// connectionDialer returns a function that dials an address if the connection's app may.
func (n *Node) connectionDialer(out *egress.Client) func(context.Context, *clusterpb.Connection, string) (net.Conn, error) {
	return func(ctx context.Context, c *clusterpb.Connection, address string) (net.Conn, error) {
		return out.Dial(ctx, address, n.cluster.View().NetworkPolicy(state.AppName(c.GetApp()), nil))
	}
}
