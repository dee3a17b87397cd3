package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/internal/backoff"
)

// Authority returns the cluster's CA. It can sign only on a voter.
func (c *Cluster) Authority() *pki.Authority { return c.creds.Authority() }

// renewLoop renews the node's certificate whenever it is due, until ctx is done.
func (c *Cluster) renewLoop(ctx context.Context) error {
	delay := backoff.New(c.cfg.Timings.Retry, c.cfg.Timings.Renew)
	for {
		if c.renewalDue() {
			err := c.renew(ctx)
			switch {
			case err == nil:
				c.log.Info().Time("expires", c.creds.Identity().Expires()).Msg("certificate renewed")
				delay.Reset()
			case errors.Is(err, ErrRemoved):
				return fmt.Errorf("renew certificate: %w", err)
			default:
				c.log.Warn().Err(err).Time("expires", c.creds.Identity().Expires()).Msg("failed to renew certificate")
				if !delay.Wait(ctx) {
					return nil
				}
				continue
			}
		}
		select {
		case <-time.After(c.cfg.Timings.Renew):
		case <-c.clock.jumped:
		case <-ctx.Done():
			return nil
		}
	}
}

func (c *Cluster) renewalDue() bool {
	return !c.clock.Now().Before(c.creds.Identity().RenewAt())
}

// renewLocally renews the certificate if it is due and this node has the CA key.
func (c *Cluster) renewLocally() error {
	if !c.renewalDue() || !c.creds.Authority().CanSign() {
		return nil
	}
	return c.renewWith(func(req *clusterpb.RenewRequest) ([]byte, error) {
		return c.issue(req.GetCsr(), c.id.ID)
	})
}

// renew obtains a certificate for a new key, either locally or from any reachable node.
// It uses the join protocol because the current certificate may have expired.
func (c *Cluster) renew(ctx context.Context) error {
	if c.creds.Authority().CanSign() {
		return c.renewLocally()
	}
	return c.renewWith(func(req *clusterpb.RenewRequest) ([]byte, error) {
		err := errNoSource
		for _, address := range c.peerAddresses() {
			var certificate []byte
			if certificate, err = c.renewAt(ctx, address, req); err == nil || errors.Is(err, ErrRemoved) {
				return certificate, err
			}
			if ctx.Err() != nil {
				break
			}
		}
		return nil, err
	})
}

// renewWith generates a key, gets it certified by sign, and installs the result.
func (c *Cluster) renewWith(sign func(*clusterpb.RenewRequest) ([]byte, error)) error {
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	csr, err := pki.NewRequest(key, c.id.ID)
	if err != nil {
		return err
	}
	old := c.creds.Identity()
	signature, err := old.SignRenewal(csr)
	if err != nil {
		return err
	}
	certificate, err := sign(&clusterpb.RenewRequest{Csr: csr, Certificate: old.Certificate(), Signature: signature})
	if err != nil {
		return err
	}
	identity, err := pki.NewIdentity(key, certificate)
	if err != nil {
		return err
	}
	if identity.Node() != c.id.ID {
		return fmt.Errorf("certificate was issued to node %s: %w", identity.Node(), ErrForeign)
	}
	return c.creds.SetIdentity(identity)
}

func (c *Cluster) renewAt(ctx context.Context, address string, req *clusterpb.RenewRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	var certificate []byte
	err := c.cfg.callJoin(ctx, address, c.renewConfig(), func(client clusterpb.JoinServiceClient) error {
		res, err := client.Renew(ctx, req)
		certificate = res.GetCertificate()
		return err
	})
	return certificate, err
}

// renewConfig returns the TLS configuration for a renewal. Like the one for joining it
// accepts expired certificates, but it rejects removed nodes.
func (c *Cluster) renewConfig() *tls.Config {
	authority := c.creds.Authority()
	config := pki.JoinClientConfig(authority.Hash(), authority.Cluster(), joinProto)
	verify := config.VerifyConnection
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := verify(s); err != nil {
			return err
		}
		if _, err := c.identify(s.PeerCertificates[0]); err != nil {
			return errors.New(err.Error()) // ErrRemoved would say that this node was removed
		}
		return nil
	}
	return config
}

// checkRemoved asks peers whether this node was removed. A removed node otherwise sees
// only failed handshakes, which carry no reason. It returns ErrRemoved if a peer says
// so, and nil in every other case.
func (c *Cluster) checkRemoved(ctx context.Context) error {
	err := c.renewWith(func(req *clusterpb.RenewRequest) ([]byte, error) {
		for _, address := range c.peerAddresses() {
			if _, err := c.renewAt(ctx, address, req); errors.Is(err, ErrRemoved) {
				return nil, err
			}
			if ctx.Err() != nil {
				break
			}
		}
		return nil, errNoSource
	})
	if errors.Is(err, ErrRemoved) {
		return err
	}
	return nil
}

// peerAddresses returns the addresses of the other members, voters first.
func (c *Cluster) peerAddresses() []string {
	var found []string
	for _, m := range c.seedMembers() {
		if m.GetId() != string(c.id.ID) {
			found = append(found, m.GetPeerAddress())
		}
	}
	for _, p := range c.dir.peers() {
		if p.ID != c.id.ID {
			found = append(found, p.Peer)
		}
	}
	return found
}

// callJoin calls the join service at an address. The TLS configuration pins the
// cluster's authority.
func (c *Config) callJoin(ctx context.Context, address string, config *tls.Config, call func(clusterpb.JoinServiceClient) error) error {
	// Dial here, because gRPC would hide the cause of a failure.
	tlsConn, err := c.dialTLS(ctx, address, config)
	if err != nil {
		if errors.Is(err, pki.ErrWrongCA) || errors.Is(err, pki.ErrNotOurs) {
			return fmt.Errorf("call %s: %w: %w", address, ErrForeign, err)
		}
		return fmt.Errorf("call %s: %w: %w", address, ErrUnreachable, err)
	}
	used := false
	dial := func(context.Context) (net.Conn, error) {
		if used {
			return nil, ErrClosed // Never reconnect.
		}
		used = true
		return tlsConn, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+address, clientOptions(dial)...)
	if err != nil {
		return errors.Join(fmt.Errorf("call %s: %w", address, err), tlsConn.Close())
	}
	defer func() {
		_ = conn.Close()
		_ = tlsConn.Close()
	}()
	return fromStatus(call(clusterpb.NewJoinServiceClient(conn)))
}
