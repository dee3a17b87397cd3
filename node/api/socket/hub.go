// Package socket holds the WebSockets of routes, so that no instance has to, and reaches them from any node.
//
// The node that accepts a connection keeps it until it closes. A connection's ID names that node, so there
// is no table to replicate. The package neither authorizes nor calls functions. See docs/adr/0093-websockets.md.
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

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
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
	serving sync.WaitGroup // counts the connections until they are released

	mu          sync.Mutex // guards the rest
	connections map[ID]*Connection
	stopped     bool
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

// NewHub returns a hub and registers its metric. Call it before the cluster runs.
func NewHub(cluster query.Cluster, reg prometheus.Registerer) (*Hub, error) {
	h := &Hub{cluster: cluster, connections: map[ID]*Connection{}}
	h.command = query.New(cluster, "WebSocket", query.Member, writeTimeout+query.Timeout, h.execute)
	return h, reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "covey_websockets", Help: "WebSockets that this node holds for routes with websocket: true.",
	}, func() float64 {
		h.mu.Lock()
		defer h.mu.Unlock()
		return float64(len(h.connections))
	}))
}

// NewID returns the ID for a connection to this node.
func (h *Hub) NewID(function state.FunctionName) ID {
	return ID(string(h.cluster.ID()) + "." + rand.Text() + "." + string(function))
}

// Add makes a connection reachable before its handshake. The caller must release it. After [Hub.Stop], it returns nil.
func (h *Hub) Add(app state.AppName, id ID, info Info) *Connection {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return nil
	}
	c := &Connection{hub: h, app: app, id: id, info: info}
	c.ending, c.end = context.WithCancelCause(context.Background())
	h.connections[id] = c
	h.serving.Add(1)
	return c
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

// Wait is Stop, but blocks until all connections are released.
func (h *Hub) Wait() {
	h.Stop()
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
