// Package forward passes management writes from a non-voter to a voter, over the peer port.
//
// A request travels unchanged, with its caller's token, and the voter authorizes it like any other.
// The forwarding node therefore needs no trust: it can do nothing that its callers could not. A function's
// key is valid only on its own node, so the leader judges a function's changes by its permissions instead.
// See docs/adr/0058-roles.md.
package forward

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// proto is the protocol's ALPN name.
	proto = "covey-api"
	// clientHeader has the caller's address according to the forwarding node, and tlsHeader whether it used TLS.
	clientHeader, tlsHeader = "Covey-Forwarded-For", "Covey-Forwarded-Tls"
	// dialNext is how long a voter may take to greet before the next one is tried as well, so that a frozen
	// one costs less than an election. dialTimeout allows for a busy machine, as long as there is a leader.
	dialNext, dialTimeout = 500 * time.Millisecond, 15 * time.Second
	// watchEvery is how often a request in flight checks that its voter is still up.
	watchEvery = 500 * time.Millisecond
)

// Forwarder is both ends of the protocol. It is safe for concurrent use.
type Forwarder struct {
	// Listener accepts the requests of other nodes. Serve it with [Accept].
	Listener net.Listener

	cluster *cluster.Cluster
}

// New listens on the peer port.
func New(c *cluster.Cluster) (*Forwarder, error) {
	l, err := c.Listen(proto)
	if err != nil {
		return nil, fmt.Errorf("listen for forwarded requests: %w", err)
	}
	return &Forwarder{Listener: listener{l}, cluster: c}, nil
}

// Forward implements [rest.Forward]. It blocks until the voter has responded.
func (f *Forwarder) Forward(w http.ResponseWriter, r *http.Request, caller auth.Principal) (served bool, _ error) {
	view := f.cluster.View()
	self := view.Member(f.cluster.ID())
	voters := otherVoters(view.Members(), f.cluster.ID(), f.cluster.Leader(), f.cluster.Alive)
	local := caller.ID == auth.LocalID
	votes := f.cluster.HasRole(f.cluster.ID(), query.Voter)
	// The leader lets a node finish its own deletion, whose last response no other node could deliver.
	ownDeletion := self != nil && r.Pattern == "DELETE /v1/nodes/{node}" && slices.Contains([]string{string(self.ID), self.Name}, r.PathValue("node"))
	noVoter := self == nil || len(voters) == 0
	forwarded := cluster.Origin(r.Context()) != ""
	if noVoter || forwarded || caller.IsFunction() {
		return false, nil
	}
	keepsVote := votes && !self.Draining && self.MayVote()
	switch {
	case keepsVote, ownDeletion && self.Leaving:
		return false, nil
	case local && (votes || r.Method == http.MethodGet):
		return false, nil
	case local:
		return false, rest.Error(http.StatusForbidden, wire.CodeDenied, fmt.Sprintf(
			"%s is not a voter, so its root user cannot change the cluster's configuration; use a token (`covey login`), or run the command as root on %s",
			self.Name, strings.Join(view.NodeNames(voters), " or ")))
	}
	voter, conn, err := f.dial(r.Context(), voters)
	if err == nil {
		defer conn.Close()
		err = f.send(w, r, voter, conn)
	} else if votes {
		return false, nil
	}
	if err != nil && ownDeletion {
		return false, nil // the deletion may have cut the connection
	}
	return err == nil, err
}

// otherVoters returns the voters besides self, in the order to try them.
func otherVoters(members []*state.Member, self, leader state.NodeID, alive func(state.NodeID) bool) (ids []string) {
	rank := func(m *state.Member) int {
		switch {
		case !alive(m.ID):
			return 3
		case m.Draining || !m.MayVote():
			return 2
		case m.ID != leader:
			return 1
		}
		return 0
	}
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b *state.Member) int { return cmp.Compare(rank(a), rank(b)) }) {
		if m.Role == clusterpb.Role_ROLE_VOTER && m.ID != self {
			ids = append(ids, string(m.ID))
		}
	}
	return ids
}

// dial returns a connection to the first voter that greets. Each request has its own, because only
// a new one shows that the voter is serving before anything is sent.
func (f *Forwarder) dial(ctx context.Context, voters []string) (state.NodeID, net.Conn, error) {
	ctx, stop := f.cluster.Group().WhileLed(ctx)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var (
		dials sync.WaitGroup
		first sync.Once
		voter state.NodeID
		conn  net.Conn
	)
	for _, id := range voters {
		failed := make(chan struct{})
		dials.Go(func() {
			own := f.dialOne(ctx, state.NodeID(id))
			if own == nil {
				close(failed)
				return
			}
			first.Do(func() { voter, conn = state.NodeID(id), own; cancel() })
			if conn != own {
				_ = own.Close()
			}
		})
		if !backoff.SleepOrWake(ctx, dialNext, failed) {
			break
		}
	}
	dials.Wait()
	if conn != nil {
		return voter, conn, nil
	}
	return "", nil, errdefs.New(errdefs.ErrNoLeader, fmt.Sprintf("changes need a voter, and this node cannot reach %s; use another node, and run `covey doctor`",
		strings.Join(f.cluster.View().NodeNames(voters), " or ")))
}

func (f *Forwarder) dialOne(ctx context.Context, voter state.NodeID) net.Conn {
	conn, err := f.cluster.Dial(ctx, voter, proto)
	if err != nil {
		return nil
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if _, err := io.ReadFull(conn, make([]byte, 1)); !stop() || err != nil {
		_ = conn.Close()
		return nil
	}
	return conn
}

// send relays a request and its response. After an error, it has written nothing to the client.
func (f *Forwarder) send(w http.ResponseWriter, r *http.Request, voter state.NodeID, conn net.Conn) (failed error) {
	rest.SetReadDeadline(w, time.Time{}) // the voter has the route's own
	ctx, cancel := context.WithCancel(r.Context())
	watched := make(chan struct{})
	defer func() { cancel(); <-watched }()
	go func() { // a frozen voter keeps its connections open
		defer close(watched)
		for up := false; backoff.Sleep(ctx, watchEvery); {
			was := up
			up = f.cluster.Alive(voter)
			if was && !up {
				cancel()
			}
		}
	}()
	proxy := httputil.ReverseProxy{
		Transport: &http.Transport{
			DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
			DisableKeepAlives: true, DisableCompression: true,
		},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = string(voter)
			r.Out.URL.RawQuery = r.In.URL.RawQuery // a signature may cover it
			from := sender.Of(r.In)
			r.Out.Header.Set(tlsHeader, strconv.FormatBool(from.TLS))
			r.Out.Header.Set(clientHeader, from.Address())
		},
		ModifyResponse: func(*http.Response) error { // the voter's replace those that are set so far
			maps.DeleteFunc(w.Header(), func(name string, _ []string) bool { return name != "Connection" })
			return nil
		},
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0), // a response that breaks off aborts the client's
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			failed = fmt.Errorf("%w: forward to %s: %w", errdefs.ErrOutcomeUnknown, f.cluster.View().NodeNames([]string{string(voter)})[0], err)
		},
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	return failed
}

// Accept returns a request from [Forwarder.Listener] as if its caller had sent it to this node.
func Accept(r *http.Request) *http.Request {
	addr, _ := netip.ParseAddr(r.Header.Get(clientHeader)) // the caller may have no address
	ctx := sender.With(r.Context(), sender.Sender{Addr: addr, TLS: r.Header.Get(tlsHeader) == "true"})
	return r.WithContext(cluster.WithOrigin(ctx, state.NodeID(r.RemoteAddr)))
}

// listener greets each connection. They outlive it, so that the server can drain.
type listener struct{ net.Listener }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	peernet.Disown(conn)
	_, _ = conn.Write([]byte{1}) // the socket's buffer is empty, and the server notices a failure
	peer, _ := peernet.PeerOf(conn)
	return nodeConn{conn, nodeAddr(peer)}, nil
}

// nodeConn has a node's ID as its remote address.
type nodeConn struct {
	net.Conn
	peer nodeAddr
}

func (c nodeConn) RemoteAddr() net.Addr { return c.peer }

type nodeAddr string

func (nodeAddr) Network() string  { return proto }
func (a nodeAddr) String() string { return string(a) }
