// Package jetstream connects the event system to NATS JetStream.
//
// The nodes share one durable pull consumer per feed. JetStream keeps the attempts and the
// delays of retries, and delivers a message again if its node stops reporting progress.
package jetstream

import (
	"cmp"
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
	// ackWait is how long a silent node keeps its messages.
	ackWait = 15 * time.Second
	// maxPending bounds the messages that are in process or wait for a retry.
	maxPending = 100_000
)

var errLost = errors.New("the connection is lost; check that nats-server runs")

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
}

func open(s *connector.Server) (connector.Client, error) {
	if len(s.Query) > 0 || s.Path != "" {
		return nil, errors.New("a NATS URL has no path or options")
	}
	return &client{server: s, turn: make(chan struct{}, 1)}, nil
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
	s, d := c.server, &dialer{server: c.server}
	options := []nats.Option{
		nats.Name("covey"), nats.SetCustomDialer(d), nats.SkipHostLookup(), nats.Timeout(dialTimeout), nats.PingInterval(pingInterval),
		nats.MaxReconnects(-1), nats.ReconnectWait(250 * time.Millisecond), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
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
	if s.Secure {
		options = append(options, nats.Secure(s.TLS))
	}
	conn, err := nats.Connect(strings.Join(s.Addresses, ","), options...)
	if failed := d.failed.Load(); err != nil && failed != nil && *failed != nil {
		return nil, connector.Explain(*failed, "check the address, and that nats-server runs")
	} else if errors.Is(err, nats.ErrSecureConnWanted) {
		return nil, explain(err)
	} else if err != nil {
		return nil, connector.Explain(err, "check the port, the user in the URL, --password-secret and --client-cert")
	}
	c.js, err = jetstream.New(conn, jetstream.WithPublishAsyncTimeout(2*dialTimeout))
	return c.js, err
}

// explain adds the likely fix to an error.
func explain(err error) error {
	const noJetStream = "start nats-server with --jetstream, and enable it for the account"
	const noAnswer = "check that this is the client port of a running server, and that the user may publish to $JS.API.>"
	for _, known := range []struct {
		cause  error
		remedy string
	}{
		{nats.ErrSecureConnWanted, "the server has no TLS; use nats://"},
		{nats.ErrNoResponders, noJetStream},
		{jetstream.ErrJetStreamNotEnabled, noJetStream},
		{jetstream.ErrJetStreamNotEnabledForAccount, noJetStream},
		{jetstream.ErrStreamNotFound, "create it, or see `nats stream ls`"},
		{jetstream.ErrInvalidStreamName, "set remote to a name without dots"},
		{nats.ErrTimeout, noAnswer},
		{context.DeadlineExceeded, noAnswer},
	} {
		if errors.Is(err, known.cause) {
			return connector.Explain(err, known.remedy)
		}
	}
	return err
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
		return explain(err)
	}
	stream, err := js.Stream(ctx, f.Remote)
	if errors.Is(err, jetstream.ErrStreamNotFound) && f.Source != nil {
		config := jetstream.StreamConfig{
			Name: f.Remote, Subjects: []string{"covey." + f.Remote}, Retention: jetstream.WorkQueuePolicy, Duplicates: events.DedupWindow, Replicas: 3,
		}
		if js.Conn().ConnectedClusterName() == "" {
			config.Replicas = 1
		}
		stream, err = js.CreateStream(ctx, config)
	}
	if err != nil {
		return fmt.Errorf("stream %s: %w", f.Remote, explain(err))
	}
	if stream.CachedInfo().Config.Retention == jetstream.WorkQueuePolicy && f.Source == nil && f.Trigger.GetStartUnixMs() != 1 {
		return fmt.Errorf("stream %s is a work queue, which delivers all its messages; set start to all", f.Remote)
	}
	return nil
}

// consumer creates or updates the feed's durable consumer.
func (c *client) consumer(ctx context.Context, f *connector.Feed) (jetstream.Consumer, error) {
	js, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	config := jetstream.ConsumerConfig{Durable: f.Group, AckPolicy: jetstream.AckExplicitPolicy}
	if existing, err := js.Consumer(ctx, f.Remote, f.Group); err == nil {
		config = existing.CachedInfo().Config // its start cannot change
	} else if start := cmp.Or(f.Trigger.GetStartUnixMs(), f.Trigger.GetBoundUnixMs()); f.Source == nil && start > 1 {
		config.DeliverPolicy, config.OptStartTime = jetstream.DeliverByStartTimePolicy, new(time.UnixMilli(start).UTC())
	}
	config.AckWait, config.MaxAckPending = ackWait, cmp.Or(int(f.Trigger.GetMaxConcurrency()), maxPending)
	if f.Source.GetOrdered() {
		config.MaxAckPending = 1
	}
	consumer, err := js.CreateOrUpdateConsumer(ctx, f.Remote, config)
	if err != nil {
		return nil, fmt.Errorf("consume stream %s: %w", f.Remote, explain(err))
	}
	return consumer, nil
}

// Lag implements connector.Client.
func (c *client) Lag(ctx context.Context, f *connector.Feed) (uint64, error) {
	js, err := c.connect(ctx)
	if err != nil {
		return 0, err
	}
	consumer, err := js.Consumer(ctx, f.Remote, f.Group)
	if err == nil {
		return consumer.CachedInfo().NumPending + uint64(consumer.CachedInfo().NumAckPending), nil
	} else if !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return 0, fmt.Errorf("stream %s: %w", f.Remote, explain(err))
	}
	if f.Trigger != nil && !f.Trigger.GetDisabled() && time.Since(time.UnixMilli(f.Trigger.GetUpdatedUnixMs())) > ackWait {
		return 0, errors.New("no node could create its consumer; see the nodes' logs")
	}
	stream, err := js.Stream(ctx, f.Remote)
	if err != nil || f.Source == nil && f.Trigger.GetStartUnixMs() != 1 {
		return 0, explain(err)
	}
	return stream.CachedInfo().State.Msgs, nil
}

// Release implements connector.Client.
func (c *client) Release(ctx context.Context, f *connector.Feed) error {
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
