package network

import (
	"net/netip"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/netpolicy"
)

// NameServer is the address at which an instance reaches the node's resolver.
const NameServer = "127.0.0.53"

// Config configures a Gateway. All fields are optional.
type Config struct {
	// Proxy carries the connections to public addresses.
	Proxy *egress.Proxy
	// ClusterPort reports whether an address is one of the cluster's own ports.
	ClusterPort func(netip.AddrPort) bool
	// Meter receives the payload bytes of a function as they pass. It must not block.
	Meter func(app, function string, sent, received int64)

	Registerer prometheus.Registerer
}

// Owner is the instance that uses a Link. Its functions are called concurrently.
type Owner struct {
	App, Function string
	// Policy returns the current rules.
	Policy func() *netpolicy.Policy
	// Log writes a line to the function's log.
	Log func(message string)
}
