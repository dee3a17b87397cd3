package network

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/netpolicy"
)

// NameServer is the address at which an instance reaches the node's resolver.
const NameServer = "127.0.0.53"

// QueryTimeout is how long the node may take to answer a query. It outlasts two silent name servers.
const QueryTimeout = 15 * time.Second

// MaxFlows limits an instance's TCP connections and UDP flows together.
const MaxFlows = 2048

// Names that end in SiblingDomain stand for instances, which are reached at SiblingPort. No policy applies to them.
const SiblingDomain, SiblingPort = ".peer.covey.internal", 15707

// Config configures a Gateway. All fields are optional.
type Config struct {
	// Proxy carries the connections to public addresses.
	Proxy *egress.Proxy
	// ClusterPort reports whether an address is one of the cluster's own ports.
	ClusterPort func(netip.AddrPort) bool
	// Meter receives the payload bytes of a function as they pass. It must not block.
	Meter func(app, function string, sent, received int64)
	// Observe, if set, is told of each new connection, with the entry that allows it or "".
	// It must not block.
	Observe func(app, function, destination, entry string)

	// Exhausted, if set, is told when an app has used up its share of the node's connections.
	// It must not block.
	Exhausted func(app string)
	// Connected, if set, is told of each TCP connection that a server has accepted, and how many the
	// function's instances now have to that server. It must not block.
	Connected  func(app, function string, to netpolicy.Destination, open int)
	Registerer prometheus.Registerer
}

// Owner is the instance that uses a Link. Its functions are called concurrently.
type Owner struct {
	App, Function string
	// Policy returns the current rules.
	Policy func() *netpolicy.Policy
	// Log writes a line to the function's log.
	Log func(message string)
	// Lookup, if set, is told each name that the instance asks for. It must not block.
	Lookup func(name string)
	// Local may be nil.
	Local Local
	// Sibling connects to the instance that a name in SiblingDomain stands for, if it belongs
	// to the same function. It may be nil.
	Sibling func(ctx context.Context, host string) (net.Conn, error)
}

// Local is a service of the node that takes the place of some destinations, whatever the
// instance's policy says.
type Local interface {
	// HasName reports whether a host name belongs to the service and needs no lookup.
	HasName(name string) bool
	// Serves reports whether a TCP connection goes to the service.
	Serves(d netpolicy.Destination) bool
	// Serve blocks until it has closed conn or ctx is done. secure means that the client has
	// begun a TLS handshake.
	Serve(ctx context.Context, conn net.Conn, secure bool)
}
