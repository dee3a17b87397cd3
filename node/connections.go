package node

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/connector/jetstream"
	"github.com/covey-dev/covey/events/connector/kafka"
	"github.com/covey-dev/covey/events/connector/postgres"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/passon"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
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
		Dial: n.connectionDialer(out), Ask: reports.Live, Launch: n.launchConnector, Budget: n.budget,
		Process: func(ctx context.Context, w *events.Work) ([]*eventspb.Settle, error) {
			return n.dispatch.Process(ctx, w)
		},
		DecodeRow: submission.FromRow, Calls: func() connector.Calls { return n.async },
		Policy: n.triggers.Policy, Store: n.events, Blobs: contentStore{n.quotas}, Logger: n.cfg.Logger, Registerer: n.registry,
	})
	n.onClose("connections", n.connected.Manager.Close)
	return err
}

// openPassOn creates the client of the connections that pass AWS's services on.
func (n *Node) openPassOn(out *egress.Client) error {
	client, err := passon.New(passon.Config{
		View: n.cluster.View, Unseal: n.keys.vault.Open, Dial: n.connectionDialer(out), Now: n.cfg.Clock.Now, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	n.onClose("connections to AWS", client.Close)
	problems := query.New(n.cluster, "PassOn", query.Member, query.Timeout, client.Problems)
	n.services.passOn = client
	n.services.passOnProblems = func(ctx context.Context, app string) []passon.Problem { return passon.Merge(problems.Live(ctx, app)) }
	return nil
}

// connectorCommand is the first argument of a connection's process.
const connectorCommand = "connector"

// launchConnector starts this binary in the sandbox, where it calls ServeConnector.
func (n *Node) launchConnector(ctx context.Context, name string, conn plugins.ConnConfig) (connector.Process, error) {
	if n.program == nil {
		return nil, errors.New("this node does not know its own binary")
	}
	return n.exec.StartService(ctx, executor.ServiceSpec{
		Program: n.program, Args: []string{"covey", connectorCommand, name}, Memory: connector.ProcessMemory, Conn: conn,
	})
}

// ServeConnector runs the client of a connection, if a node has started this process for that.
// It then returns true once the node is done with it. Otherwise it returns false at once.
func ServeConnector() (bool, error) {
	if len(os.Args) != 3 || os.Args[1] != connectorCommand || !slices.Contains(os.Environ(), plugins.Environment()[0]) {
		return false, nil
	}
	conn, err := frame.FileConn(os.NewFile(plugins.FD, "data-plane"))
	if err == nil {
		_, err = os.Stdout.WriteString(frame.Handshake)
	}
	if err == nil {
		err = connector.Serve(conn, engines())
	}
	return true, err
}

// connectionDialer returns a function that dials an address if the connection's app may.
func (n *Node) connectionDialer(out *egress.Client) func(context.Context, *clusterpb.Connection, string) (net.Conn, error) {
	return func(ctx context.Context, c *clusterpb.Connection, address string) (net.Conn, error) {
		return out.Dial(ctx, address, n.cluster.View().NetworkPolicy(state.AppName(c.GetApp()), nil))
	}
}
