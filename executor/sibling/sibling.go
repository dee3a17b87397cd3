// Package sibling connects the instances of one function with each other, on any node and in any version.
//
// An instance's address names it and its node. The node of a caller knows which function is calling, and
// says so to the node of the callee, which compares. Nodes believe each other only about functions
// that they may run. The bytes are neither read nor changed. See executor/sandbox/DESIGN.md.
package sibling

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/network"
)

// flushTimeout is how long a caller has to read what an instance sent before it exited.
const flushTimeout = 10 * time.Second

// Config configures an Exchange. All fields are required.
type Config struct {
	Self state.NodeID
	View func() *state.View
	// Votes reports whether a node is a voter of the control group.
	Votes func(state.NodeID) bool
	// Listener accepts the connections of members, and Run closes it. Dial opens one.
	Listener net.Listener
	Dial     func(context.Context, state.NodeID) (net.Conn, error)
}

// Exchange holds the addresses of one node's instances. It is safe for concurrent use.
type Exchange struct {
	cfg       Config
	instances sync.Map // of *Instance, by ID
	loopback  atomic.Uint32

	open, relayed shares
	dials         turns
}

// New returns an Exchange. Other nodes reach it once it runs.
func New(cfg Config) *Exchange {
	x := &Exchange{cfg: cfg, open: shares{free: maxOpen}, relayed: shares{free: maxRelayed}}
	x.loopback.Store(rand.Uint32())
	return x
}

// SharedAddress returns the address for an instance in the machine's own network, where any program can
// connect to it. It returns "" if the cluster has other nodes, whose instances could not.
func (x *Exchange) SharedAddress() string {
	if x.cfg.View().MemberCount() > 1 {
		return ""
	}
	// Ports are few, and are soon reused. This leaves out 127.0.0.0/16 and the broadcast address.
	n := x.loopback.Add(1)%(254<<16) + 1<<16
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, byte(n >> 16), byte(n >> 8), byte(n)}), network.SiblingPort).String()
}

// Dialer opens connections into an instance.
type Dialer interface {
	Dial(context.Context) (net.Conn, error)
	Close()
}

// Instance is an instance with a network of its own. It is safe for concurrent use.
type Instance struct {
	x        *Exchange
	id       string
	function function
	config   *clusterpb.VersionConfig
	inside   Dialer
	ctx      context.Context // done after Leave
	cancel   context.CancelFunc
}

// function identifies a function. Created tells apart those that have had one name, and is 0 before the first deploy.
type function struct {
	App     state.AppName
	Name    state.FunctionName
	Created int64
}

func (f function) is(other function) bool {
	return f.App == other.App && f.Name == other.Name && (f.Created == other.Created || f.Created == 0 || other.Created == 0)
}

// Join gives an instance its address. id must be a DNS label that this node never uses again. Call Leave once it has exited.
func (x *Exchange) Join(id string, key state.FunctionKey, config *clusterpb.VersionConfig, inside Dialer) *Instance {
	in := &Instance{x: x, id: id, function: function{App: key.App, Name: key.Name}, config: config, inside: inside}
	in.function.Created = x.cfg.View().FunctionCreated(key)
	in.ctx, in.cancel = context.WithCancel(context.Background())
	x.instances.Store(id, in)
	return in
}

// Leave ends the address. It does nothing for a nil Instance.
func (in *Instance) Leave() {
	if in != nil {
		in.x.instances.Delete(in.id)
		in.cancel()
		in.inside.Close()
	}
}

// Address returns the HOST:PORT under which the instance's siblings reach it.
func (in *Instance) Address() string {
	return fmt.Sprintf("%s.%s%s:%d", in.id, in.x.cfg.Self, network.SiblingDomain, network.SiblingPort)
}

// Listen returns the address on which it must listen for them.
func (in *Instance) Listen() string { return fmt.Sprint("127.0.0.1:", network.SiblingPort) }

// Dial implements network.Owner.Sibling.
func (in *Instance) Dial(ctx context.Context, host string) (net.Conn, error) {
	x := in.x
	id, label, _ := strings.Cut(strings.TrimSuffix(host, network.SiblingDomain), ".")
	node := state.NodeID(label)
	r := request{Instance: id, Function: in.function}
	if node == x.cfg.Self {
		conn, err := x.connect(ctx, node, r)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}
	if !in.trusts(node) {
		return nil, errUntrusted
	}
	return x.dialNode(ctx, node, r)
}

// trusts reports whether a node may speak for the instance's function. Such a node gets its secrets too.
func (in *Instance) trusts(node state.NodeID) bool {
	cfg := in.x.cfg
	view := cfg.View()
	m := view.Member(node)
	switch {
	case node == cfg.Self:
		return true
	case m == nil:
		return false
	case cfg.Votes(node), in.config != nil && m.Eligible(in.config):
		return true
	}
	f := view.StoredFunction(state.FunctionKey{App: in.function.App, Name: in.function.Name})
	return f != nil && slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return m.Eligible(v.Config) })
}

// connect opens a connection into one of this node's instances, for a caller on the node from.
func (x *Exchange) connect(ctx context.Context, from state.NodeID, r request) (*heldConn, error) {
	found, _ := x.instances.Load(r.Instance)
	to, ok := found.(*Instance)
	if !ok || !to.function.is(r.Function) || !to.trusts(from) {
		return nil, errNoInstance
	}
	release, ok := x.open.take(to.function.App)
	if !ok {
		return nil, errTooMany
	}
	conn, err := to.inside.Dial(ctx)
	if err != nil {
		release()
		return nil, errNoInstance
	}
	return &heldConn{Conn: conn, release: release, to: to}, nil
}
