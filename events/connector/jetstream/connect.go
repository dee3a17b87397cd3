package jetstream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/failover"
)

const (
	// reconnectWait is the pause between the rounds in which a lost connection tries the servers.
	reconnectWait = 250 * time.Millisecond
	// isolationTimeout bounds asking a server whether it is cut off. One that knows it answers by itself.
	isolationTimeout = time.Second
)

// connect returns the connection, which may be reconnecting.
func (c *client) connect(ctx context.Context) (jetstream.JetStream, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the connection: %w", ctx.Err())
	}
	if c.js != nil && !c.js.Conn().IsClosed() {
		return c.js, nil
	}
	js, err := failover.Connect(ctx, c.hosts, c.login, func(late jetstream.JetStream) { late.Conn().Close() })
	_, reached := errors.AsType[loginError](err)
	switch {
	case errors.Is(err, nats.ErrSecureConnWanted), codeOf(err) == codeNoLeader:
		return nil, c.explain(err)
	case reached:
		return nil, connector.Explain(err, "check the port, the user in the URL, --password-secret and --client-cert")
	case err != nil:
		return nil, connector.Explain(err, "check the address, and that nats-server runs")
	}
	c.js = js
	c.watching.Go(func() { c.leaveIsolated(js) })
	return js, nil
}

// leaveIsolated reconnects whenever the server is cut off from its cluster. Such a server still answers
// pings, so the library would stay. It returns after the connection or the client is closed.
func (c *client) leaveIsolated(js jetstream.JetStream) {
	for conn := js.Conn(); backoff.Sleep(c.open, watchInterval) && !conn.IsClosed(); {
		if conn.IsConnected() && len(conn.Servers()) > 1 && isolation(c.open, js) != nil {
			_ = conn.ForceReconnect() // it fails only after Close
		}
	}
}

// isolation returns an error if the server says that it has long been without its cluster's leader.
func isolation(ctx context.Context, js jetstream.JetStream) error {
	ctx, cancel := context.WithTimeout(ctx, isolationTimeout)
	defer cancel()
	if _, err := js.AccountInfo(ctx); codeOf(err) == codeNoLeader {
		return err
	}
	return nil
}

// login connects to one host. The library would try the hosts in turn, and wait for each that is dead.
// It gets the others only for reconnecting.
func (c *client) login(ctx context.Context, address string) (jetstream.JetStream, error) {
	s := c.server
	d := &dialer{server: s}
	options := []nats.Option{
		nats.Name("covey"), nats.SetCustomDialer(d), nats.SkipHostLookup(), nats.Timeout(dialTimeout), nats.PingInterval(pingInterval),
		nats.MaxReconnects(-1), nats.ReconnectWait(reconnectWait), nats.ReconnectToServer(d.choose), nats.ErrorHandler(c.observe),
		nats.FlusherTimeout(dialTimeout), nats.ReconnectOnFlusherError(), // a blocked write holds up every other use
	}
	switch {
	case strings.Contains(s.Password, "NATS USER JWT"):
		options = append(options, nats.UserCredentialBytes([]byte(s.Password+"\n")))
	case s.User != "":
		options = append(options, nats.UserInfo(s.User, s.Password))
	case s.Password != "":
		options = append(options, nats.Token(s.Password))
	}
	// NATS sends a password or a token as it is, so that needs TLS or the user's consent.
	if s.Secure || s.Password != "" && !s.Query.Has("mechanism") {
		options = append(options, nats.Secure(s.TLS))
	}
	conn, err := nats.Connect(address, options...)
	if failed := d.failed.Load(); err != nil && failed != nil && *failed != nil {
		return nil, *failed
	} else if err != nil {
		return nil, loginError{err}
	}
	js, err := jetstream.NewWithAPIPrefix(conn, c.api(), jetstream.WithPublishAsyncTimeout(2*dialTimeout))
	if err == nil && c.hosts.Len() > 1 {
		err = errors.Join(conn.SetServerPool(s.Addresses), isolation(ctx, js))
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return js, nil
}

// loginError is the failure of a host that has accepted the connection.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// dialer implements nats.CustomDialer. It keeps the latest error, which the library hides.
type dialer struct {
	server *connector.Server
	failed atomic.Pointer[error]
	latest atomic.Value // the address of the latest call
}

func (d *dialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	conn, err := d.server.Dial(ctx, network, address)
	d.failed.Store(&err)
	d.latest.Store(address)
	return conn, err
}

// choose implements nats.ReconnectToServerHandler. It returns the first server that greets, or nil to
// leave the choice to the library. It begins after the server that was tried last, so that each gets its
// turn if one greets but does not work. A server whose last attempt has failed is tried after a pause.
func (d *dialer) choose(pool []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	if len(pool) < 2 {
		return nil, 0
	}
	if i := slices.IndexFunc(pool, func(s nats.Server) bool { return s.URL.Host == d.latest.Load() }); i >= 0 {
		pool = slices.Concat(pool[i+1:], pool[:i+1])
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	found, err := failover.Connect(ctx, failover.NewHosts(pool...), func(ctx context.Context, s nats.Server) (*nats.Server, error) {
		conn, err := d.server.Dial(ctx, "tcp", s.URL.Host)
		if err != nil {
			return nil, err
		}
		return &s, connector.Probe(ctx, conn, nil)
	}, func(*nats.Server) {})
	if err != nil {
		return nil, 0
	} else if found.Reconnects > 0 {
		return found, reconnectWait
	}
	return found, 0
}
