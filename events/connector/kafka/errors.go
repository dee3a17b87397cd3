package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/events/connector"
)

var (
	errReplaced = errors.New("the topic was replaced")
	// errStore marks a failure of the cluster, for which no remedy of Kafka's fits.
	errStore = errors.New("keep the position in the cluster")
)

// dialError is a failure to open a connection to a broker.
type dialError struct {
	cause error
	fix   string
}

func (e dialError) Error() string { return e.cause.Error() }
func (e dialError) Unwrap() error { return e.cause }

func handshakeError(address string, err error) error {
	fix := "use kafka:// if the listener has no TLS, or pass --client-cert and --key-secret if it wants a certificate"
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		fix = "pass the broker's CA with --server-ca, and use a host name that its certificate lists"
	}
	return dialError{fmt.Errorf("TLS handshake with %s: %w", address, err), fix}
}

// explain adds the likely fix to a request's error.
func (c *client) explain(err error) error {
	dial, dialing := errors.AsType[dialError](err)
	_, answered := errors.AsType[*kerr.Error](err)
	_, lost := errors.AsType[*kgo.ErrDataLoss](err)
	batch, inflated := errors.AsType[*kgo.ErrDecompressTooLarge](err)
	var fix string
	switch {
	case dialing:
		return connector.Explain(dial, dial.fix)
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		fix = "check the user in the URL and the password in --password-secret; without TLS, PLAIN needs ?mechanism=plain"
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		fix = "set ?mechanism= to one of the broker's sasl.enabled.mechanisms: plain, scram-sha-256 or scram-sha-512"
	case errors.Is(err, kerr.IllegalSaslState):
		fix = "the listener has no SASL, so remove the user and the password"
	case inflated:
		return connector.Explain(fmt.Errorf("partition %d waits at a batch that decompresses to over %d MiB", batch.Partition, maxInflated>>20),
			fmt.Sprintf("pause the trigger, move its group to offset %d with kafka-consumer-groups.sh --reset-offsets, and resume it", batch.NextOffset))
	case err == nil, answered, lost, errors.Is(err, errStore), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, context.DeadlineExceeded):
		fix = "check that the brokers are running, and that the address is a Kafka listener"
	case c.server.Secure:
		fix = "the listener may want a client certificate (--client-cert, --key-secret) or a user (kafka+tls://USER@HOST, --password-secret)"
	default:
		fix = "the listener may want TLS (kafka+tls://) or a user (kafka://USER@HOST, --password-secret), or it is not Kafka"
	}
	return connector.Explain(err, fix)
}

// explainTopic is explain for a request about a feed's topic or group.
func (c *client) explainTopic(f *connector.Feed, err error) error {
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		return connector.Explain(fmt.Errorf("connection %s has no topic %q", f.Connection, f.Remote), "create it with kafka-topics.sh --create, or correct the name")
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return connector.Explain(err, "allow the user to read topic "+f.Remote)
	case errors.Is(err, kerr.GroupAuthorizationFailed) && f.Named():
		return connector.Explain(err, "allow the user to read group "+f.ServerGroup())
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return connector.Explain(err, "allow the user to read and delete groups with the prefix covey_")
	case errors.Is(err, kerr.InconsistentGroupProtocol):
		return connector.Explain(err, "stop the other consumers of group "+f.ServerGroup())
	case errors.Is(err, kerr.GroupMaxSizeReached):
		return connector.Explain(err, "raise the broker's group.max.size to the number of nodes")
	case errors.Is(err, kerr.InvalidSessionTimeout):
		return connector.Explain(err, "lower the broker's group.min.session.timeout.ms to 45000")
	}
	return c.explain(err)
}

// partGroup and partName name the parts of a feed in its problems.
const partGroup = "group"

func partName(id int32) string { return fmt.Sprint("partition ", id) }

// problems reports errors while they recur, since the client does not say when one is over.
type problems struct {
	report func(part string, err error)

	mu    sync.Mutex
	until map[string]time.Time // guarded by mu; zero for a lasting problem
}

// set reports a problem for a few rounds of [consumer.watch], or until it is cleared if it lasts.
func (p *problems) set(part string, err error, lasts bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until[part] = time.Now().Add(2 * watchInterval)
	if lasts {
		p.until[part] = time.Time{}
	}
	p.report(part, err) // it does not block
}

// expire clears the problems that have stopped recurring.
func (p *problems) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for part, until := range p.until {
		if !until.IsZero() && time.Now().After(until) {
			delete(p.until, part)
			p.report(part, nil)
		}
	}
}
