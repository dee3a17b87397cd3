package peer

import (
	"context"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

// Handler serves a call from another node, on one of the link's goroutines. ctx is
// canceled if the caller cancels or the link breaks, but the handler must enforce
// call.Deadline itself. It must not retain call or its body.
//
// If it returns both a result and an error, the link sends the result's load, steps and
// usage, but no body. An error that wraps ErrNotStarted lets the caller retry.
type Handler func(ctx context.Context, from state.NodeID, call *plugins.Call) (*plugins.Result, error)

// Config configures a Link. Start from [DefaultConfig].
type Config struct {
	// Self is this node. Required.
	Self state.NodeID

	// Dial opens an authenticated connection to a node. It must honor ctx. Required.
	Dial func(ctx context.Context, node state.NodeID) (net.Conn, error)

	// Listener accepts authenticated connections from other nodes. Run closes it.
	// Required.
	Listener net.Listener

	// PeerID identifies the node behind an inbound connection. It may block on the
	// handshake, but must return when the connection closes. Required.
	PeerID func(conn net.Conn) (state.NodeID, error)

	// Handler serves the calls of other nodes. Required.
	Handler Handler

	// OnState, if set, is called when the link to a node goes up or down. Calls for one
	// node are serialized. It must return quickly.
	OnState func(node state.NodeID, up bool)

	// Logger receives link state changes.
	Logger zerolog.Logger

	// Registerer receives the metrics; nil exports none.
	Registerer prometheus.Registerer

	// Conns is the number of connections per node that carry small calls. Default
	// 2: one core's worth of encryption each.
	Conns int

	// Lanes limits the calls per node that have a connection to themselves, because of their large
	// bodies. Further ones fail with ErrBusy. Default 1024.
	Lanes int

	// LargeBody is the size in bytes from which a body uses a dedicated connection.
	// Default 32 KiB.
	LargeBody int

	// BodyMax limits a buffered body. The default of 8 MiB is the API's limit plus
	// headroom.
	BodyMax int
	// Budget bounds the memory of inbound calls. Nil means unlimited.
	Budget *budget.Budget

	// InFlightMax limits outbound calls per node and inbound calls per connection.
	// Further calls fail with ErrBusy. Default 4096.
	InFlightMax int

	// InboundMax limits inbound connections per node. Further ones are closed. The default
	// is 32 more than Lanes.
	InboundMax int

	// ConnectTimeout bounds the dial and the handshake. Default 5 s.
	ConnectTimeout time.Duration

	// PingEvery is the ping interval of each connection. Default 1 s.
	PingEvery time.Duration

	// PingTimeout is how long a node may send nothing after a ping before the link and its calls fail.
	// Default 5 s. A low value makes a busy machine look dead.
	PingTimeout time.Duration

	// BackoffMax caps the reconnect backoff, which starts at 50 ms. Default 5 s.
	BackoffMax time.Duration

	// IdleAfter is how long an idle connection stays open. Default 10 min.
	IdleAfter time.Duration
}

// DefaultConfig returns the defaults; the required fields are still empty.
func DefaultConfig() Config {
	return Config{
		Logger:         zerolog.Nop(),
		Conns:          2,
		Lanes:          1024,
		LargeBody:      32 << 10,
		BodyMax:        8 << 20,
		InFlightMax:    4096,
		InboundMax:     1024 + 32,
		ConnectTimeout: 5 * time.Second,
		PingEvery:      time.Second,
		PingTimeout:    5 * time.Second,
		BackoffMax:     5 * time.Second,
		IdleAfter:      10 * time.Minute,
	}
}

// Validate reports every field that is missing or out of range.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Self != "", "Self: empty")
	errs.Check(c.Dial != nil, "Dial: missing")
	errs.Check(c.Listener != nil, "Listener: missing")
	errs.Check(c.PeerID != nil, "PeerID: missing")
	errs.Check(c.Handler != nil, "Handler: missing")
	for name, n := range map[string]int{
		"Conns": c.Conns, "Lanes": c.Lanes, "LargeBody": c.LargeBody, "BodyMax": c.BodyMax,
		"InFlightMax": c.InFlightMax, "InboundMax": c.InboundMax,
	} {
		errs.Check(n > 0, "%s: %d is not positive", name, n)
	}
	for name, d := range map[string]time.Duration{
		"ConnectTimeout": c.ConnectTimeout, "PingEvery": c.PingEvery, "PingTimeout": c.PingTimeout,
		"BackoffMax": c.BackoffMax, "IdleAfter": c.IdleAfter,
	} {
		errs.Check(d > 0, "%s: %v is not positive", name, d)
	}
	return errs.Err()
}
