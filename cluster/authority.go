package cluster

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/internal/wake"
)

// Authority returns the cluster's CA, which is never older than View. It can sign only on a voter.
func (c *Cluster) Authority() *pki.Authority {
	if next := c.View().Authority(); next != nil && next != c.adopted.Load() {
		if err := c.creds.SetAuthority(next.GetChain()); err != nil {
			c.log.Error().Err(err).Msg("failed to store the rotated CA")
		}
		c.adopted.Store(next)
		wake.Up(c.renewal)
	}
	return c.creds.Authority()
}

// BeginCARotation replaces the CA, and keeps trusting the old one. It does nothing if a rotation is
// unfinished. It runs on a voter, and needs all the others. The nodes then renew their certificates.
func (c *Cluster) BeginCARotation(ctx context.Context) error {
	if view, err := c.Consistent(ctx); err != nil || view.RotatingCA() {
		return err
	}
	chain, key, err := c.Authority().Successor()
	if err != nil {
		return fmt.Errorf("create the new CA: %w", err)
	}
	if err := c.shareKeys(ctx); err != nil { // before adding a key that would stay unused
		return err
	}
	keys, _ := c.creds.CAKeys()
	keys.AuthorityKeys = append(keys.AuthorityKeys, key)
	if err := c.creds.StoreCAKeys(keys); err != nil {
		return err
	}
	if err := c.shareKeys(ctx); err != nil {
		return err
	}
	return c.putAuthority(ctx, chain)
}

// FinishCARotation makes the nodes reject the old CA and delete its key. The caller must have
// checked that each has a certificate from the new one.
func (c *Cluster) FinishCARotation(ctx context.Context) error {
	return c.putAuthority(ctx, [][]byte{c.Authority().Certificate()})
}

func (c *Cluster) putAuthority(ctx context.Context, chain [][]byte) error {
	return c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_PutAuthority{PutAuthority: &clusterpb.Authority{Chain: chain}}})
}

// UsesAuthority reports whether this node has a certificate from the newest CA and, if it votes, its key.
func (c *Cluster) UsesAuthority() bool {
	a := c.Authority()
	self := c.View().Member(c.id.ID)
	hasKey := self != nil && (a.CanSign() || self.Role != clusterpb.Role_ROLE_VOTER)
	return hasKey && a.Issued(c.creds.Identity().Leaf())
}
