package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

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
		case <-c.renewal:
		case <-ctx.Done():
			return nil
		}
	}
}

func (c *Cluster) renewalDue() bool {
	own := c.creds.Identity()
	return !c.Authority().Issued(own.Leaf()) || !c.clock.Now().Before(own.RenewAt())
}

// renewLocally renews the certificate if it is due and this node has the CA key.
func (c *Cluster) renewLocally() error {
	if !c.renewalDue() || !c.creds.Authority().CanSign() {
		return nil
	}
	csr, err := c.creds.Identity().Request()
	if err != nil {
		return err
	}
	certificate, err := c.issue(csr, c.id.ID)
	if err != nil {
		return err
	}
	return installCertificate(c.creds, certificate)
}

// installCertificate checks a renewed certificate, which may come from any member, and stores it.
func installCertificate(creds *pki.Credentials, der []byte) error {
	own, err := creds.Identity().Renewed(der)
	if err != nil {
		return err
	}
	if node, err := creds.Authority().Verify(own.Leaf(), time.Time{}); err != nil || node != creds.Identity().Node() {
		return errors.Join(fmt.Errorf("renewed certificate: %w", ErrForeign), err)
	}
	return creds.SetIdentity(own)
}

// renew obtains a certificate, either locally or through any reachable member.
func (c *Cluster) renew(ctx context.Context) error {
	if c.creds.Authority().CanSign() {
		return c.renewLocally()
	}
	err := errNoSource
	for _, address := range c.peerAddresses() {
		if err = c.renewAt(ctx, address); err == nil || errors.Is(err, ErrRemoved) || ctx.Err() != nil {
			break
		}
	}
	return err
}

// askMember asks the member at an address for a certificate, and reports whether it votes. Only a
// voter, or the CA's signature, can convince this node that it was removed.
func (c *Cluster) askMember(ctx context.Context, address string) (_ *clusterpb.RenewResponse, voter bool, _ error) {
	var peer state.NodeID
	res, err := c.cfg.askRenewal(ctx, c.creds, address, func(leaf *x509.Certificate) error {
		id, err := c.identify(leaf)
		peer = state.NodeID(id)
		return err
	})
	voter = c.HasRole(peer, query.Voter)
	// A node without a state yet knows only the permanent nodes that its join has named.
	credible := voter || c.introduced(peer)
	switch removal := res.GetRemoval(); {
	case errors.Is(err, errNotMember) && c.id.Ephemeral && credible:
		return nil, false, c.departed()
	case err != nil:
		return nil, false, err
	case removal == nil:
		return res, voter, nil
	case voter || c.Authority().VerifyRemoval(c.id.ID, removal):
		return nil, false, errors.Join(fmt.Errorf("node %s: %w", c.id.ID, ErrRemoved), c.dir.markRemoved())
	default:
		return nil, false, fmt.Errorf("node %s cannot prove that this node was removed: %w", peer, ErrTryAnother)
	}
}

// renewAt asks a member for a certificate, and installs it if one is due.
func (c *Cluster) renewAt(ctx context.Context, address string) error {
	res, voter, err := c.askMember(ctx, address)
	if err != nil {
		return err
	}
	if voter { // this node may be too far behind to get the CA from the state
		err = c.creds.SetAuthority(res.GetAuthority())
	}
	if err == nil && c.renewalDue() {
		if err = installCertificate(c.creds, res.GetCertificate()); err == nil && c.renewalDue() {
			err = fmt.Errorf("the certificate from %s is out of date: %w", address, ErrTryAnother)
		}
	}
	return err
}

// askRenewal uses the join protocol, and knows the other node only by its key. The certificates of
// both may have expired, or come from a CA that the other does not know. Its error never
// wraps ErrRemoved.
func (c *Config) askRenewal(ctx context.Context, creds *pki.Credentials, address string, check func(*x509.Certificate) error) (res *clusterpb.RenewResponse, _ error) {
	csr, err := creds.Identity().Request()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timings.RPC)
	defer cancel()
	err = c.callJoin(ctx, address, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{joinProto},
		InsecureSkipVerify: true, // VerifyConnection pins the key instead.
		VerifyConnection:   func(s tls.ConnectionState) error { return check(s.PeerCertificates[0]) },
	}, func(client clusterpb.JoinServiceClient) (err error) {
		res, err = client.Renew(ctx, &clusterpb.RenewRequest{Csr: csr})
		return err
	})
	if errors.Is(err, ErrRemoved) { // that is about the other node, or else unproven
		err = errdefs.New(ErrTryAnother, err.Error())
	}
	return res, err
}

// checkRemoved asks peers whether this node was removed. A removed node otherwise sees
// only failed handshakes, which carry no reason. It returns ErrRemoved if a peer proves
// it, and nil in every other case.
func (c *Cluster) checkRemoved(ctx context.Context) error {
	for _, address := range c.peerAddresses() {
		if err := c.renewAt(ctx, address); errors.Is(err, ErrRemoved) {
			return err
		} else if ctx.Err() != nil {
			break
		}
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
		if p.ID != c.id.ID && !slices.Contains(found, p.Peer) {
			found = append(found, p.Peer)
		}
	}
	return found
}

// callJoin calls the join service at an address. The TLS configuration pins the
// cluster's authority or a node's key.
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
