// Package jetstream connects the event system to NATS JetStream.
//
// The nodes share one durable pull consumer per feed. JetStream keeps the attempts and the
// delays of retries, and delivers a message again if its node stops reporting progress.
package jetstream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
)

const (
	// dialTimeout bounds a connection attempt, and pingInterval is how often a connection is
	// tested. Two missed answers end it.
	dialTimeout, pingInterval = 5 * time.Second, 5 * time.Second
	// requestTimeout bounds the requests of a check. It ends before the caller gives up, so that the
	// error can name a missing permission.
	requestTimeout = 10 * time.Second
	// maxQueueBytes is the size of a queue's stream if the account demands one.
	maxQueueBytes = 1 << 30
	// ackWait is how long a silent node keeps its messages.
	ackWait = 15 * time.Second
	// maxPending bounds the messages that are in process or wait for a retry.
	maxPending = 100_000
)

// Engine describes NATS JetStream.
func Engine() connector.Engine {
	return connector.Engine{Name: "nats", Port: 4222, Kinds: []string{"jetstream", "queue"}, Open: open}
}

// client connects at its first use, and again after the library has given up.
type client struct {
	server *connector.Server
	turn   chan struct{}       // capacity 1; held while js is read or replaced
	js     jetstream.JetStream // may be nil
	// subjects and consumers save requests for each message. They are keyed by Feed.Group.
	subjects, consumers sync.Map
	// consuming counts the feeds that share maxHeld.
	consuming atomic.Int64
	denied    atomic.Pointer[denial] // the latest
}

func open(s *connector.Server) (connector.Client, error) {
	valid := s.Path == ""
	for name := range s.Query {
		value := s.Query.Get(name)
		isDomain := name == "domain" && value != "" && !strings.ContainsAny(value, ".*> \t\r\n")
		isPlain := name == "mechanism" && value == "plain"
		valid = valid && (isDomain || isPlain)
	}
	if !valid {
		return nil, errors.New("a NATS URL has no path, and only the options domain=NAME and mechanism=plain")
	}
	return &client{server: s, turn: make(chan struct{}, 1)}, nil
}

// api returns the prefix of JetStream's subjects.
func (c *client) api() string {
	if domain := c.server.Query.Get("domain"); domain != "" {
		return "$JS." + domain + ".API."
	}
	return jetstream.DefaultAPIPrefix
}

// dialer implements nats.CustomDialer. It keeps the latest error, which the library hides.
type dialer struct {
	server *connector.Server
	failed atomic.Pointer[error]
}

func (d *dialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	conn, err := d.server.Dial(ctx, network, address)
	d.failed.Store(&err)
	return conn, err
}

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
	s := c.server
	d := &dialer{server: c.server}
	options := []nats.Option{
		nats.Name("covey"), nats.SetCustomDialer(d), nats.SkipHostLookup(), nats.Timeout(dialTimeout), nats.PingInterval(pingInterval),
		nats.MaxReconnects(-1), nats.ReconnectWait(250 * time.Millisecond), nats.ErrorHandler(c.observe),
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
	conn, err := nats.Connect(strings.Join(s.Addresses, ","), options...)
	if failed := d.failed.Load(); err != nil && failed != nil && *failed != nil {
		return nil, connector.Explain(*failed, "check the address, and that nats-server runs")
	} else if errors.Is(err, nats.ErrSecureConnWanted) {
		return nil, c.explain(err)
	} else if err != nil {
		return nil, connector.Explain(err, "check the port, the user in the URL, --password-secret and --client-cert")
	}
	c.js, err = jetstream.NewWithAPIPrefix(conn, c.api(), jetstream.WithPublishAsyncTimeout(2*dialTimeout))
	return c.js, err
}

// Check implements connector.Client. It creates the stream of a backed queue.
func (c *client) Check(ctx context.Context, f *connector.Feed) error {
	js, err := c.connect(ctx)
	switch {
	case err != nil:
		return err
	case !js.Conn().IsConnected():
		return errLost
	case f == nil:
		_, err := js.AccountInfo(ctx)
		return c.explain(err)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, err := js.Stream(ctx, f.Remote)
	if errors.Is(err, jetstream.ErrStreamNotFound) && f.Source != nil {
		stream, err = createQueue(ctx, js, f.Remote)
	}
	if err == nil && f.Trigger != nil {
		err = c.checkConsumer(ctx, js, stream, f)
	}
	return c.explainStream(f, err)
}

// createQueue creates the stream of a backed queue. It asks for less as long as the server names a limit.
func createQueue(ctx context.Context, js jetstream.JetStream, name string) (jetstream.Stream, error) {
	config := jetstream.StreamConfig{
		Name: name, Subjects: []string{"covey." + name}, Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew, Duplicates: events.DedupWindow, Replicas: 3,
	}
	for {
		stream, err := js.CreateStream(ctx, config)
		switch code := codeOf(err); {
		case (code == codeNotClustered || code == codeNoTier) && config.Replicas > 1:
			config.Replicas = 1
		case code == codeNoPeers && config.Replicas == 3:
			config.Replicas = 2
		case code == codeInvalidStream && config.Duplicates != 0:
			config.Duplicates = 0
		case code == codeMaxBytesRequired && config.MaxBytes == 0:
			config.MaxBytes = maxQueueBytes
		case code != 0 && config.MaxBytes > 1<<20: // the account or the server has less room
			config.MaxBytes /= 4
		case code != 0:
			return nil, connector.Explain(err, "create a stream that fits the server's limits, and name it with remote")
		default:
			return stream, err
		}
	}
}

// checkConsumer verifies that a trigger can have its consumer. Until the trigger is stored, a
// brief one stands in, so that a dry run leaves nothing behind.
func (c *client) checkConsumer(ctx context.Context, js jetstream.JetStream, stream jetstream.Stream, f *connector.Feed) error {
	if err := c.permitted(ctx, js, f); err != nil {
		return err
	}
	existing, err := stream.Consumer(ctx, f.ServerGroup())
	if err == nil {
		return usable(f, existing.CachedInfo().Config)
	} else if !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return err
	} else if stream.CachedInfo().Config.Retention == jetstream.WorkQueuePolicy && f.Source == nil && f.Trigger.GetStartUnixMs() != 1 {
		return connector.Explain(errors.New("it is a work queue, which delivers all its messages"), "set start to all")
	}
	config := configOf(f)
	if f.Begins() && f.Source == nil {
		_, err = put(ctx, stream.CreateConsumer, config)
		return err
	} else if f.Named() && f.Trigger.GetBoundUnixMs() != 0 || f.Begins() {
		return nil // only attach knows where it must continue
	} else if !f.Named() { // the permissions may be for exactly the user's name
		config.Durable += "_check"
	}
	config.InactiveThreshold = requestTimeout
	if limit := stream.CachedInfo().Config.ConsumerLimits.InactiveThreshold; limit > 0 {
		config.InactiveThreshold = min(limit, requestTimeout)
	}
	if _, err = put(ctx, stream.CreateConsumer, config); err == nil {
		_ = stream.DeleteConsumer(ctx, config.Durable) // otherwise it expires
	}
	return err
}

// Lag implements connector.Client.
func (c *client) Lag(ctx context.Context, f *connector.Feed) (uint64, error) {
	js, err := c.connect(ctx)
	if err != nil {
		return 0, err
	}
	consumer, err := js.Consumer(ctx, f.Remote, f.ServerGroup())
	if err == nil {
		return consumer.CachedInfo().NumPending + uint64(consumer.CachedInfo().NumAckPending), nil
	} else if !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return 0, c.explainStream(f, err)
	}
	stream, err := js.Stream(ctx, f.Remote)
	if err != nil || f.Source == nil && f.Trigger.GetStartUnixMs() != 1 {
		return 0, c.explain(err)
	}
	return stream.CachedInfo().State.Msgs, nil
}

// Release implements connector.Client.
func (c *client) Release(ctx context.Context, f *connector.Feed) error {
	if f.Named() {
		return nil
	}
	js, err := c.connect(ctx)
	if err == nil {
		err = js.DeleteConsumer(ctx, f.Remote, f.Group)
	}
	if errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	return err
}

// Close implements connector.Client.
func (c *client) Close() {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if c.js != nil {
		c.js.Conn().Close()
	}
}
