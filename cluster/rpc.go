package cluster

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/state"
)

const (
	// rpcProto carries gRPC between members. joinProto carries gRPC from joining
	// machines.
	rpcProto  = "covey-rpc"
	joinProto = "covey-join"

	// messageMax limits gRPC messages in both directions: 4 MiB plus framing.
	messageMax = 4<<20 + 64<<10
	// dialTimeout is short, so that no dial keeps hanging after a partition has healed. slowDial is its limit on a slow link.
	dialTimeout, slowDial = 2 * time.Second, 15 * time.Second
)

// peerCredentials passes the peer's identity to gRPC. The peer port has already done
// the TLS handshake.
type peerCredentials struct{}

var _ credentials.TransportCredentials = peerCredentials{}

// peerInfo identifies the authenticated peer of a connection.
type peerInfo struct {
	credentials.CommonAuthInfo
	node state.NodeID
}

// AuthType implements credentials.AuthInfo.
func (peerInfo) AuthType() string { return "covey" }

func (peerCredentials) handshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	node, _ := peernet.PeerOf(conn) // Empty for a joining machine.
	return conn, peerInfo{
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
		node:           state.NodeID(node),
	}, nil
}

// ClientHandshake implements credentials.TransportCredentials.
func (p peerCredentials) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return p.handshake(conn)
}

// ServerHandshake implements credentials.TransportCredentials.
func (p peerCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return p.handshake(conn)
}

// Info implements credentials.TransportCredentials.
func (peerCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (p peerCredentials) Clone() credentials.TransportCredentials { return p }

// OverrideServerName implements credentials.TransportCredentials; nodes have no
// server names.
func (peerCredentials) OverrideServerName(string) error { return nil }

// PeerID returns the node that called a gRPC handler. It returns false outside a
// handler.
func PeerID(ctx context.Context) (state.NodeID, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return "", false
	}
	info, ok := p.AuthInfo.(peerInfo)
	return info.node, ok && info.node != ""
}

// newRPCServer returns a gRPC server for the peer port. check authorizes each call by its method.
func newRPCServer(check func(ctx context.Context, method string) error) *grpc.Server {
	return grpc.NewServer(
		grpc.Creds(peerCredentials{}),
		grpc.MaxRecvMsgSize(messageMax), // each client limits its own responses
		// Detect dead clients. Our own clients ping every ten seconds.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.ConnectionTimeout(10*time.Second),
		grpc.MaxConcurrentStreams(1024),
		// Otherwise a handler could write to the data directory after Close.
		grpc.WaitForHandlers(true),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			if err := check(ctx, info.FullMethod); err != nil {
				return nil, toStatus(err)
			}
			res, err := h(ctx, req)
			return res, toStatus(err)
		}),
		grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			if err := check(s.Context(), info.FullMethod); err != nil {
				return toStatus(err)
			}
			return toStatus(h(srv, s))
		}),
	)
}

// clientOptions returns the options for every gRPC connection to a peer port.
func clientOptions(dial func(context.Context) (net.Conn, error)) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(peerCredentials{}),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageMax), grpc.MaxCallSendMsgSize(messageMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithDisableServiceConfig(),
		grpc.WithNoProxy(),
		// The default backoff starts at one second, which is too slow for callers that
		// do their own retries.
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: dialBackoff(), MinConnectTimeout: dialTimeout}),
	}
}

// connections holds one gRPC connection per peer.
type connections struct {
	dial func(context.Context, state.NodeID) (net.Conn, error)
	// options adds to clientOptions.
	options []grpc.DialOption

	mu     sync.Mutex
	closed bool
	conns  map[state.NodeID]*connection
	// replaced has the last connection to each node that took a detour. Its calls continue, and
	// gRPC disconnects it once it is idle.
	replaced map[state.NodeID]*connection
}

// connection is a gRPC connection that signals every failed dial. gRPC's own state does
// not change between the first failure and the next success.
type connection struct {
	*grpc.ClientConn
	next atomic.Pointer[attempt]
	wire atomic.Pointer[net.Conn] // from the last successful dial
}

// attempt is a context that is canceled when a dial fails.
type attempt struct {
	context.Context
	fail context.CancelFunc
}

func newAttempt() *attempt {
	ctx, fail := context.WithCancel(context.Background())
	return &attempt{ctx, fail}
}

func newConnections(dial func(context.Context, state.NodeID) (net.Conn, error), options ...grpc.DialOption) *connections {
	return &connections{dial: dial, options: options, conns: map[state.NodeID]*connection{}, replaced: map[state.NodeID]*connection{}}
}

// get returns the connection to a node. It connects on first use.
func (c *connections) get(node state.NodeID) (*connection, error) {
	var old *connection
	defer func() { // after the unlock
		if old != nil {
			_ = old.Close()
		}
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if conn, ok := c.conns[node]; ok {
		if wire := conn.wire.Load(); wire == nil || !peernet.Superseded(*wire) {
			return conn, nil
		}
		old = c.replaced[node]
		c.replaced[node] = conn
	}
	conn := &connection{}
	conn.next.Store(newAttempt())
	options := clientOptions(func(ctx context.Context) (net.Conn, error) {
		wire, err := c.dial(ctx, node)
		if err != nil {
			conn.next.Swap(newAttempt()).fail()
		} else {
			conn.wire.Store(&wire)
		}
		return wire, err
	})
	var err error
	conn.ClientConn, err = grpc.NewClient("passthrough:///"+string(node), append(options, c.options...)...)
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", node, err)
	}
	c.conns[node] = conn
	return conn, nil
}

// readyTimeout limits how long a request waits for a connection. A node that takes
// longer is probably dead, and there will be a new leader by then.
const readyTimeout = time.Second

// ready is like get but waits until the connection is established. This lets callers
// distinguish a failed dial, which sent nothing and wraps ErrUnreachable, from a failed
// request.
func (c *connections) ready(ctx context.Context, node state.NodeID) (*grpc.ClientConn, error) {
	conn, err := c.get(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	defer context.AfterFunc(conn.next.Load(), cancel)()
	if conn.GetState() == connectivity.TransientFailure {
		conn.ResetConnectBackoff() // A caller is waiting, so dial now.
	}
	for {
		conn.Connect()
		s := conn.GetState()
		if s == connectivity.Ready {
			return conn.ClientConn, nil
		}
		if s == connectivity.Shutdown || !conn.WaitForStateChange(ctx, s) {
			return nil, fmt.Errorf("connect to node %s: %w", node, ErrUnreachable)
		}
	}
}

// keep closes the connection to every node for which test returns false.
func (c *connections) keep(test func(state.NodeID) bool) {
	c.mu.Lock()
	var gone []*connection
	for _, conns := range []map[state.NodeID]*connection{c.conns, c.replaced} {
		for node, conn := range conns {
			if !test(node) {
				gone = append(gone, conn)
				delete(conns, node)
			}
		}
	}
	c.mu.Unlock()
	for _, conn := range gone {
		_ = conn.Close()
	}
}

// Close closes all connections; get fails from then on.
func (c *connections) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.keep(func(state.NodeID) bool { return false })
	return nil
}

// dialBackoff returns the backoff that gRPC uses between dials.
func dialBackoff() backoff.Config {
	return backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second}
}
