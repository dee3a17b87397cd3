// Package socket holds the WebSockets of routes, so that no instance has to, and reaches them from any node.
//
// The node that accepts a connection keeps it until it closes. A connection's ID names that node, so there
// is no table to replicate. The package neither authorizes nor calls functions. See node/api/DESIGN.md.
package socket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

// MaxMessage limits a message in either direction, in bytes. It is API Gateway's limit.
const MaxMessage = 128 << 10

var (
	// ErrGone means that a connection has closed, never existed, or is on a node that is down. Forget its ID.
	ErrGone = errors.New("the connection is gone")
	// ErrNotOpen means that a connection's handshake has not finished, and it cannot keep more messages until then. Retry.
	ErrNotOpen = errors.New("the connection is not open yet, and has enough messages waiting")
)

// ID names a connection as NODE.RANDOM.FUNCTION. It has at most 128 characters, none of which a URL escapes.
type ID string

// Function returns the function of the connection's route, or "" if the ID is malformed.
func (id ID) Function() state.FunctionName {
	_, function := id.parts()
	return function
}

func (id ID) parts() (state.NodeID, state.FunctionName) {
	parts := strings.SplitN(string(id), ".", 3)
	if len(parts) < 3 {
		return "", ""
	}
	return state.NodeID(parts[0]), state.FunctionName(parts[2])
}

// Info describes a connection.
type Info struct {
	SourceIP, UserAgent string
	// LastActiveAt is when the client connected, or last sent a message.
	ConnectedAt, LastActiveAt time.Time
}

// Hub has the connections of one node. It is safe for concurrent use.
type Hub struct {
	cluster query.Cluster
	command *query.Query[command, outcome]
	lost    prometheus.Counter
	// reports limits the log lines about lost events, because many clients may leave at once.
	reports rate.Sometimes
	// perAddress limits the bytes that one stranger's connections to one app take. 0 means no limit.
	perAddress int64
	serving    sync.WaitGroup // counts the connections until they are released
	// abandoned is done once the node no longer waits for calls.
	abandoned context.Context
	abandon   context.CancelFunc

	mu          sync.Mutex // guards the rest
	connections map[ID]*Connection
	addresses   map[address]int64 // their bytes; no zero values
	stopped     bool
}

// address is a client of an app.
type address struct {
	app   state.AppName
	payer budget.Share
}

// command is for the node that has a connection. Without Send and Close, it only asks for the Info.
type command struct {
	App         state.AppName
	ID          ID
	Send, Close bool
	Message     []byte
}

type outcome struct {
	Info          Info
	Gone, NotOpen bool
}

// NewHub returns a hub and registers its metrics. memory is the node's limit for requests in bytes, or 0 if it
// has none. Call NewHub before the cluster runs.
func NewHub(cluster query.Cluster, memory int64, reg prometheus.Registerer) (*Hub, error) {
	// The strangers of one app get about a fifth of the memory, so one address gets about a third of that.
	h := &Hub{cluster: cluster, perAddress: memory / 16, connections: map[ID]*Connection{}, addresses: map[address]int64{}}
	h.reports.Interval = time.Minute
	h.abandoned, h.abandon = context.WithCancel(context.Background())
	h.command = query.New(cluster, "WebSocket", query.Member, writeTimeout+query.Timeout, h.execute)
	h.lost = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "covey_websocket_disconnects_lost_total", Help: "DISCONNECT events that could neither be delivered nor stored.",
	})
	return h, errors.Join(reg.Register(h.lost), reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "covey_websockets", Help: "WebSockets that this node holds for routes with websocket: true.",
	}, func() float64 {
		h.mu.Lock()
		defer h.mu.Unlock()
		return float64(len(h.connections))
	})))
}

// NewID returns the ID for a connection to this node.
func (h *Hub) NewID(function state.FunctionName) ID {
	return ID(string(h.cluster.ID()) + "." + rand.Text() + "." + string(function))
}

// Client is who opens a connection.
type Client struct {
	App state.AppName
	// Payer is charged for its messages while they arrive.
	Payer budget.Share
	// Memory is what its connection takes, in bytes.
	Memory int64
	Info
}

// Add makes a connection reachable before its handshake. It fails if the hub has stopped, or if the payer is
// an address that has too many connections to the app. Otherwise the caller must release the connection.
func (h *Hub) Add(id ID, client Client) (*Connection, error) {
	from := address{client.App, client.Payer}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return nil, plugins.ErrDraining
	}
	if from.payer.Kind == budget.Client && h.perAddress > 0 && h.addresses[from]+client.Memory > h.perAddress {
		return nil, fmt.Errorf("%w: %s has too many WebSockets to this app; raise --inflight-memory, or list it in --trusted-proxies if it is a proxy",
			errdefs.ErrOverloaded, from.payer.Name)
	}
	c := &Connection{hub: h, address: from, id: id, memory: client.Memory, info: client.Info}
	c.ending, c.end = context.WithCancelCause(context.Background())
	h.connections[id] = c
	h.addresses[from] += c.memory
	h.serving.Add(1)
	return c, nil
}

func (h *Hub) remove(c *Connection) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.connections, c.id)
	h.addresses[c.address] -= c.memory
	if h.addresses[c.address] == 0 {
		delete(h.addresses, c.address)
	}
	h.serving.Done()
}

// CallContext returns the context for a call of a connection. It outlasts the client, so that a function which
// has accepted a connection also learns of its end. It ends with [Hub.Shutdown].
func (h *Hub) CallContext(request context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(request))
	stop := context.AfterFunc(h.abandoned, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// CountLost records that a function will not learn of a connection's end. It calls report at most once a minute.
func (h *Hub) CountLost(report func()) {
	h.lost.Inc()
	h.reports.Do(report)
}

// Stop begins to close all connections, and admits no more.
func (h *Hub) Stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	for _, c := range h.connections {
		c.close(websocket.StatusGoingAway, "the node is stopping")
	}
}

// Shutdown stops the hub, abandons the calls of its connections, and blocks until those are released.
// Clients that do not answer can delay that until ten seconds after [Hub.Stop].
func (h *Hub) Shutdown() {
	h.Stop()
	h.abandon()
	h.serving.Wait()
}

// Send writes a message to a connection of the app, on whichever node has it. It blocks until that node's
// socket has taken the message, which does not prove that the client will read it. The message must not exceed
// [MaxMessage]. Send fails with [ErrGone] or [ErrNotOpen]. After another error, the message may have been sent.
func (h *Hub) Send(ctx context.Context, app state.AppName, id ID, message []byte) error {
	_, err := h.ask(ctx, command{App: app, ID: id, Send: true, Message: message})
	return err
}

// Close begins to close a connection of the app. It fails with [ErrGone] if there is none.
func (h *Hub) Close(ctx context.Context, app state.AppName, id ID) error {
	_, err := h.ask(ctx, command{App: app, ID: id, Close: true})
	return err
}

// Describe returns what is known of a connection of the app. It fails with [ErrGone] if there is none.
func (h *Hub) Describe(ctx context.Context, app state.AppName, id ID) (Info, error) {
	return h.ask(ctx, command{App: app, ID: id})
}

func (h *Hub) ask(ctx context.Context, cmd command) (Info, error) {
	// A node that is only cut off may still have the connection. But a handler that sends to all of its
	// clients stops at any other error, and would do so until the dead node had been deleted.
	node, _ := cmd.ID.parts()
	if node != h.cluster.ID() && !h.cluster.Alive(node) {
		return Info{}, ErrGone
	}
	out, err := h.command.Ask(ctx, node, cmd)
	switch {
	case err != nil:
		return Info{}, fmt.Errorf("%w: the node that has the connection did not answer: %s", errdefs.ErrOutcomeUnknown, err.Error())
	case out.Gone:
		return Info{}, ErrGone
	case out.NotOpen:
		return Info{}, ErrNotOpen
	}
	return out.Info, nil
}

func (h *Hub) execute(_ context.Context, cmd command) (outcome, error) {
	h.mu.Lock()
	c := h.connections[cmd.ID]
	h.mu.Unlock()
	if c == nil || c.app != cmd.App || c.ending.Err() != nil {
		return outcome{Gone: true}, nil
	}
	var err error
	if cmd.Send {
		err = c.Send(cmd.Message)
	} else if cmd.Close {
		c.close(websocket.StatusNormalClosure, "closed by the app")
	}
	return outcome{Info: c.describe(), Gone: errors.Is(err, ErrGone), NotOpen: errors.Is(err, ErrNotOpen)}, nil
}
