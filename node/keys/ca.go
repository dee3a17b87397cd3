package keys

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// switchTimeout is how long a step of a rotation waits for the running nodes to get their certificates.
const switchTimeout = 15 * time.Second

// CA rotates the cluster's CA. It is safe for concurrent use. See cluster/DESIGN.md.
type CA struct {
	cluster *cluster.Cluster
	uses    *query.Query[struct{}, caUse]
}

// caUse names the CA that has issued all of a node's certificates. It is zero while the node switches.
type caUse struct {
	Hash     string
	Rotating bool
}

// NewCA returns a node's handle on the CA. served says whether the API uses api rather than the
// operator's certificate. Call NewCA before the cluster runs.
func NewCA(api *APICertificate, served bool) *CA {
	c := api.vault.cluster
	return &CA{c, query.New(c, "CA", query.Member, query.Timeout, func(context.Context, struct{}) (caUse, error) {
		if ca := c.Authority(); c.UsesAuthority() && (!served || api.from(ca)) {
			return caUse{ca.Hash(), ca.Rotating()}, nil
		}
		return caUse{}, nil
	})}
}

// Certificate returns the newest CA in DER. During a rotation, the hash of its predecessor selects that.
func (c *CA) Certificate(hash string) []byte {
	ca := c.cluster.Authority()
	if hash != ca.Hash() && ca.Includes(hash) {
		chain := ca.Chain()
		return chain[len(chain)-1]
	}
	return ca.Certificate()
}

// Rotate begins a rotation or finishes it, and waits for the running nodes to follow. It must run
// on a voter. Either step can be repeated. The result lists no tokens.
func (c *CA) Rotate(ctx context.Context, finish bool) (out wire.CARotation, err error) {
	if finish {
		err = c.finish(ctx)
	} else if err = c.cluster.BeginCARotation(ctx); errors.Is(err, pki.ErrNoAuthority) {
		err = errdefs.New(errdefs.ErrConflict, "this node does not have the CA key; run the command on a voter")
	}
	if err != nil {
		return out, err
	}
	ca := c.cluster.Authority()
	return wire.CARotation{
		Hash: ca.Hash(), Finished: !ca.Rotating(), Behind: c.awaitNodes(ctx),
		Changed: time.UnixMilli(c.cluster.View().Authority().GetChangedUnixMs()).UTC(),
	}, nil
}

// finish needs every node. One that has missed the rotation has also missed the deletion that led
// to it, and would still obey the stolen node.
func (c *CA) finish(ctx context.Context) error {
	switch view, err := c.cluster.Consistent(ctx); {
	case err != nil:
		return err
	case view.Authority() == nil:
		return errdefs.New(errdefs.ErrConflict, "no rotation has begun; first run `covey cluster ca rotate`")
	case !view.RotatingCA():
		return nil
	}
	c.cluster.RemoveAbsent(ctx)
	if behind := c.awaitNodes(ctx); len(behind) > 0 {
		return errdefs.New(errdefs.ErrConflict, "not every node uses the new CA yet; start or delete "+strings.Join(behind, ", "))
	}
	return c.cluster.FinishCARotation(ctx)
}

// awaitNodes waits for the running nodes to use this node's CA, and names the nodes that do not.
func (c *CA) awaitNodes(ctx context.Context) []string {
	ca := c.cluster.Authority()
	for begun := time.Now(); ; {
		behind := []string{}
		wait := false
		for _, r := range c.uses.All(ctx, struct{}{}) {
			if r.Reply != (caUse{ca.Hash(), ca.Rotating()}) {
				behind = append(behind, string(r.Member.ID))
				wait = wait || r.Err == nil || c.cluster.Alive(r.Member.ID)
			}
		}
		if !wait || time.Since(begun) > switchTimeout || !backoff.Sleep(ctx, 100*time.Millisecond) {
			return c.cluster.View().NodeNames(behind)
		}
	}
}
