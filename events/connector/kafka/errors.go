package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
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
		return fmt.Errorf("partition %d waits at a batch that decompresses to over %d MiB; disable the trigger, "+
			"move its group to offset %d with kafka-consumer-groups.sh --reset-offsets, and enable it", batch.Partition, maxInflated>>20, batch.NextOffset)
	case err == nil, answered, lost, errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, context.DeadlineExceeded):
		fix = "check that the brokers are running, and that the address is a Kafka listener"
	case c.server.Secure:
		fix = "the listener may want a client certificate (--client-cert, --key-secret) or a user (kafka+tls://USER@HOST, --password-secret)"
	default:
		fix = "the listener may want TLS (kafka+tls://) or a user (kafka://USER@HOST, --password-secret), or it is not Kafka"
	}
	return fmt.Errorf("%w; %s", err, fix)
}

// explainTopic is explain for a request about a feed's topic or group.
func (c *client) explainTopic(f *connector.Feed, err error) error {
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		return fmt.Errorf("connection %s has no topic %q; create it with kafka-topics.sh --create, or correct the name", f.Connection, f.Remote)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("%w; allow the user to read topic %s, and to write it if it backs a stream", err, f.Remote)
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return fmt.Errorf("%w; allow the user to read and delete groups with the prefix covey_", err)
	case errors.Is(err, kerr.MessageTooLarge), errors.Is(err, kerr.InvalidRecord):
		return fmt.Errorf("%w: topic %s: %w; an event must fit in 1 MB and in max.message.bytes, and needs a key if the topic is compacted", events.ErrInvalid, f.Remote, err)
	}
	return c.explain(err)
}
