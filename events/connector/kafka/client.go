// Package kafka is the engine for Apache Kafka.
//
// The nodes consume a trigger's topic as one consumer group. Each partition has one batch in
// process at a time, and its offset advances only past records that are done or dead-lettered.
// A topic can also back a stream. Such a stream cannot be read by position, because a topic has
// no order across its partitions.
package kafka

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/failover"
)

const (
	// retryTimeout is short, so that a status has a request's error and not only a timeout.
	retryTimeout = 2 * time.Second
	// maxUnsent bounds the records that wait for a broker. Beyond it, publishers wait.
	maxUnsent = 32 << 20
)

// Engine returns the engine for kafka:// URLs.
func Engine() connector.Engine {
	return connector.Engine{Name: "kafka", Port: 9092, Kinds: []string{"kafka", "stream"}, NoJobs: true, Open: open}
}

// client implements [connector.Client] and [connector.Producer].
type client struct {
	server *connector.Server
	seeds  *failover.Hosts[string]
	// logins holds the SASL mechanisms to try, in order. Without a user, it has one empty entry.
	logins  [][]sasl.Mechanism
	session atomic.Pointer[session]
	// producer is apart from the session, because some refusals end it for good.
	producer atomic.Pointer[producer]
	// consumers counts those that share maxHeld.
	consumers atomic.Int64
	// longSession means that the broker has refused sessionTimeout.
	longSession atomic.Bool
}

// session is a client that has logged in, with the options that worked.
type session struct {
	*kgo.Client
	options []kgo.Opt
}

func open(s *connector.Server) (connector.Client, error) {
	for name := range s.Query {
		if name != "mechanism" {
			return nil, fmt.Errorf("a Kafka URL has no parameter %q, only mechanism", name)
		}
	}
	c := &client{server: s, seeds: failover.NewHosts(s.Addresses...)}
	want := strings.ToUpper(s.Query.Get("mechanism"))
	switch {
	case s.Path != "":
		return nil, errors.New("a Kafka URL has no path; name the topic in the trigger or stream")
	case s.User == "" && s.Password == "" && want == "":
		c.logins = [][]sasl.Mechanism{nil}
		return c, nil
	case s.User == "" || s.Password == "":
		return nil, errors.New("SASL needs a user and a password; use kafka://USER@HOST with --password-secret")
	}
	auth := scram.Auth{User: s.User, Pass: s.Password}
	for _, m := range []sasl.Mechanism{auth.AsSha512Mechanism(), auth.AsSha256Mechanism(), plain.Auth{User: s.User, Pass: s.Password}.AsMechanism()} {
		// PLAIN reveals the password, so it needs TLS or the user's consent.
		safe := s.Secure || m.Name() != "PLAIN"
		if m.Name() == want || want == "" && safe {
			c.logins = append(c.logins, []sasl.Mechanism{m})
		}
	}
	if c.logins == nil {
		return nil, fmt.Errorf("mechanism %s is not supported; use plain, scram-sha-256 or scram-sha-512", want)
	}
	return c, nil
}

// connect returns the session, after logging in if there is none. It tries each mechanism,
// because a broker may offer some for which the user has no credentials.
func (c *client) connect(ctx context.Context) (*session, error) {
	if s := c.session.Load(); s != nil {
		return s, nil
	}
	var failure error
	for _, login := range c.logins {
		options := []kgo.Opt{
			kgo.SeedBrokers(anySeed), kgo.Dialer(c.dial), kgo.SASL(login...), kgo.ClientID("covey"), kgo.DisableClientMetrics(),
			kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(time.Minute),
		}
		cl, err := kgo.NewClient(append([]kgo.Opt{
			kgo.RetryTimeout(retryTimeout), kgo.MaxDecompressBatchBytes(maxInflated), // consumers borrow the decompressor
		}, options...)...)
		if err != nil {
			return nil, fmt.Errorf("configure the Kafka client: %w", err)
		}
		if err = cl.Ping(ctx); err == nil {
			if !c.session.CompareAndSwap(nil, &session{cl, options}) {
				cl.Close()
			}
			return c.session.Load(), nil
		}
		cl.Close()
		if !errors.Is(failure, kerr.SaslAuthenticationFailed) {
			failure = err
		}
		if !errors.Is(err, kerr.SaslAuthenticationFailed) && !errors.Is(err, kerr.UnsupportedSaslMechanism) {
			break
		}
	}
	return nil, c.explain(failure)
}

// Check implements [connector.Client].
func (c *client) Check(ctx context.Context, f *connector.Feed) error {
	if f != nil && f.Source.GetRetentionMs() != 0 {
		return fmt.Errorf("retention is %w for a stream in Kafka; remove it, and set retention.ms on topic %s", connector.ErrRefused, f.Remote)
	}
	s, err := c.connect(ctx)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	found, err := s.SeedBrokers()[0].RetriableRequest(ctx, req) // the advertised addresses may be the problem
	if err != nil {
		return c.explain(err)
	}
	metadata := found.(*kmsg.MetadataResponse)
	for _, b := range metadata.Brokers {
		if _, err := s.Broker(int(b.NodeID)).RetriableRequest(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
			return fmt.Errorf("broker %d advertises %s: %w; fix its advertised.listeners, or let the nodes reach that address",
				b.NodeID, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), err)
		}
	}
	if f == nil {
		return nil
	} else if f.Trigger == nil {
		_, err = s.describe(ctx, f)
	} else if _, err = s.authorize(ctx, f); err == nil && f.Begins() {
		err = s.begin(ctx, f)
	}
	return c.explainTopic(f, err)
}

// Lag implements [connector.Client]. It counts offsets, so compacted and aborted records too. It
// leaves out broken partitions, which the consumers report.
func (c *client) Lag(ctx context.Context, f *connector.Feed) (lag uint64, err error) {
	s, err := c.connect(ctx)
	if err != nil {
		return 0, err
	}
	t, err := s.survey(ctx, f)
	if err != nil {
		return 0, c.explainTopic(f, err)
	}
	next := t.committed
	if len(next) == 0 {
		next = s.after(ctx, t, f.Start())
	}
	for id, end := range t.end {
		if t.broken[id] == nil {
			lag += uint64(max(end-max(next[id], t.first[id]), 0))
		}
	}
	return lag, nil
}

// Release implements [connector.Client].
func (c *client) Release(ctx context.Context, f *connector.Feed) error {
	if f.Trigger == nil || f.Named() {
		return nil
	}
	s, err := c.connect(ctx)
	if err != nil {
		return err
	}
	deleted, err := kadm.NewClient(s.Client).DeleteGroup(ctx, f.Group)
	if err == nil {
		err = deleted.Err
	}
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	return c.explainTopic(f, err)
}

// Close implements [connector.Client].
func (c *client) Close() {
	if s := c.session.Load(); s != nil {
		s.Close()
	}
	if p := c.producer.Load(); p != nil {
		p.Close()
	}
}
