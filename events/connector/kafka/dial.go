package kafka

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/failover"
)

const (
	// anySeed is the only seed that the library knows, and stands for whichever host of the URL answers.
	// The library would give each seed its turn for ever, and wait for a dead one each time.
	anySeed = "seed.invalid:9092"
	// handshakeTimeout bounds the TLS handshake, and a seed's first answer.
	handshakeTimeout = 10 * time.Second
)

// dial connects to a broker, or to [anySeed].
func (c *client) dial(ctx context.Context, _, address string) (net.Conn, error) {
	if address == anySeed && c.seeds.Len() == 1 {
		address = c.server.Addresses[0]
	} else if address == anySeed {
		var err error
		if address, err = failover.Connect(ctx, c.seeds, c.probe, func(string) {}); err != nil {
			return nil, err
		}
	}
	return c.dialHost(ctx, address)
}

// probe returns address if a broker answers there. It takes a connection of its own, because a
// listener with SASL answers only one such request before the login.
func (c *client) probe(ctx context.Context, address string) (string, error) {
	conn, err := c.dialHost(ctx, address)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	request := kmsg.NewRequestFormatter(kmsg.FormatterClientID("covey")).AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 0)
	if err := connector.Probe(ctx, conn, request); err != nil {
		return "", fmt.Errorf("%s does not answer: %w", address, err)
	}
	return address, nil
}

func (c *client) dialHost(ctx context.Context, address string) (net.Conn, error) {
	// The node ends the attempt, with a network error. If a context ended it, the library would
	// take that for its caller's, and keep using the broker.
	conn, err := c.server.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, dialError{err, "check the address, and that the broker is running"}
	} else if !c.server.Secure {
		return conn, nil
	}
	config := c.server.TLS.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address) // Dial has parsed it
	secure := tls.Client(conn, config)
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, handshakeError(address, err)
	}
	return secure, nil
}
