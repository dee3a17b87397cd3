// Package jetstream connects the event system to NATS JetStream.
//
// The nodes share one durable pull consumer per feed. JetStream keeps the attempts and the
// delays of retries, and delivers a message again if its node stops reporting progress.
package jetstream

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/failover"
)

const (
	// dialTimeout bounds a connection attempt, and pingInterval is how often a connection is
	// tested. Two missed answers end it.
	dialTimeout, pingInterval = 5 * time.Second, 5 * time.Second
	// requestTimeout bounds the requests of a check. It ends before the caller gives up, so that the
	// error can name a missing permission.
	requestTimeout = 10 * time.Second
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
	hosts  *failover.Hosts[string]
	turn   chan struct{}       // capacity 1; held while js is read or replaced
	js     jetstream.JetStream // may be nil
	// subjects and consumers save requests for each message. They are keyed by Feed.Group.
	subjects, consumers sync.Map
	// consuming counts the feeds that share maxHeld.
	consuming atomic.Int64
	denied    atomic.Pointer[denial] // the latest
	// open is done after Close, which waits for the watchers of the connections.
	open     context.Context
	close    context.CancelFunc
	watching sync.WaitGroup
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
	c := &client{server: s, hosts: failover.NewHosts(s.Addresses...), turn: make(chan struct{}, 1)}
	c.open, c.close = context.WithCancel(context.Background())
	return c, nil
}

// api returns the prefix of JetStream's subjects.
func (c *client) api() string {
	if domain := c.server.Query.Get("domain"); domain != "" {
		return "$JS." + domain + ".API."
	}
	return jetstream.DefaultAPIPrefix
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
	c.close()
	c.watching.Wait()
}
