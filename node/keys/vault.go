// Package keys does the work that needs the cluster's secret keys: sealing values, deriving
// the keys of AWS signatures, and issuing the API's certificate. Only voters hold those keys,
// so each operation runs here on a voter, and asks a voter on any other node.
package keys

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// voterTimeout bounds the request to one voter, so that a dead one leaves time to try another.
const voterTimeout = time.Second

// Vault seals and opens secrets with the cluster's key-encryption key. A voter does so
// locally. Other nodes cannot seal, and ask a voter to open the values that their work needs.
// Neither needs a quorum. It is safe for concurrent use.
type Vault struct {
	cluster *cluster.Cluster
	log     zerolog.Logger

	seal         *query.Query[value, []byte]
	open         *query.Query[value, opened]
	rotate       *query.Query[struct{}, rotation]
	export       *query.Query[[]string, []byte]
	functionRoot *query.Query[[]byte, []byte]
	signServer   *query.Query[serverRequest, []byte]

	loans sync.Map // a set of *loan
}

// value is a secret, in the clear or sealed, with the name that it is bound to.
type value struct {
	Name string
	Data []byte
}

// opened is a secret, unless it was sealed with a key that the voters no longer have.
type opened struct {
	Secret []byte
	Lost   bool
}

// NewVault returns a node's vault, and serves other nodes with it. Call it before the cluster runs.
func NewVault(c *cluster.Cluster, log zerolog.Logger) *Vault {
	v := &Vault{cluster: c, log: log}
	v.seal = query.New(c, "Seal", query.Voter, voterTimeout, v.sealHere)
	v.open = query.New(c, "Open", query.Member, voterTimeout, v.openForMember)
	v.rotate = query.New(c, "Rotate", query.Voter, rotateTimeout, v.rotateHere)
	v.export = query.New(c, "Export", query.Member, exportTimeout, v.exportHere)
	v.functionRoot = query.New(c, "FunctionRoot", query.Member, voterTimeout, v.functionRootHere)
	v.signServer = query.New(c, "SignServer", query.Member, voterTimeout, v.signServerHere)
	return v
}

// Seal encrypts a secret for the replicated state. Open needs the same name, which has
// the form KIND:ID.
func (v *Vault) Seal(ctx context.Context, name string, secret []byte) ([]byte, error) {
	sealed, err := askKeyHolder(ctx, v, v.seal, value{name, secret})
	if err != nil {
		return nil, fmt.Errorf("seal %s: %w: %w", name, errdefs.ErrNoQuorum, err)
	}
	return sealed, nil
}

func (v *Vault) sealHere(_ context.Context, in value) ([]byte, error) {
	kek := v.currentKEK()
	if kek == nil {
		return nil, errNoKey
	}
	return pki.Seal(kek, in.Name, in.Data)
}

// Open decrypts the output of Seal. It does not cache.
func (v *Vault) Open(ctx context.Context, name string, sealed []byte) ([]byte, error) {
	if ring := v.completeKeyring(); ring != nil {
		return ring.Unseal(name, sealed)
	}
	reply, err := askKeyHolder(ctx, v, v.open, value{name, sealed})
	if err != nil {
		return nil, fmt.Errorf("ask a voter to open %s: %w: %w", name, errdefs.ErrNoQuorum, err)
	} else if reply.Lost {
		return nil, fmt.Errorf("open %s: %w", name, pki.ErrOtherKey)
	}
	return reply.Secret, nil
}

// openForMember serves a node that lacks the key.
func (v *Vault) openForMember(ctx context.Context, in value) (opened, error) {
	ring := v.completeKeyring()
	if ring == nil {
		return opened{}, errNoKey
	}
	secret, err := ring.Unseal(in.Name, in.Data)
	if errors.Is(err, pki.ErrOtherKey) {
		return opened{Lost: true}, nil
	}
	if node, restricted := v.nonVoter(ctx); restricted && (err != nil || !v.mayOpen(v.cluster.View(), ring, node, in.Name, secret)) {
		return opened{}, fmt.Errorf("the node runs nothing that needs %.300q: %w", in.Name, cluster.ErrDenied)
	}
	return opened{Secret: secret}, err
}

// nonVoter returns the node that asks a query, and reports whether it is another one and no voter.
func (v *Vault) nonVoter(ctx context.Context) (state.NodeID, bool) {
	node, remote := cluster.PeerID(ctx)
	return node, remote && !v.cluster.HasRole(node, query.Voter)
}

// currentKEK returns the key that seals new values, or nil if this node lacks it.
func (v *Vault) currentKEK() []byte {
	return v.cluster.KEK().Find(v.cluster.View().SealingKey().GetCurrent())
}

// completeKeyring returns nil unless this node has the current key, and so all that are in use.
// A former voter may have missed a rotation.
func (v *Vault) completeKeyring() pki.Keyring {
	if v.currentKEK() == nil {
		return nil
	}
	return v.cluster.KEK()
}

// errNoKey is the answer of a node that lacks the keys.
var errNoKey = fmt.Errorf("this node does not have the key: %w", cluster.ErrTryAnother)

// askKeyHolder asks this node and then each voter, until one succeeds.
func askKeyHolder[Req, Reply any](ctx context.Context, v *Vault, q *query.Query[Req, Reply], req Req) (none Reply, failed error) {
	for _, node := range append([]state.NodeID{v.cluster.ID()}, v.voters()...) {
		reply, err := q.Ask(ctx, node, req)
		if err == nil {
			return reply, nil
		}
		failed = errors.Join(failed, err)
		if ctx.Err() != nil {
			return none, errors.Join(failed, ctx.Err())
		}
	}
	return none, failed
}

// voters returns the other voters. The leader comes first, because it knows every
// access key.
func (v *Vault) voters() []state.NodeID {
	c := v.cluster
	leader := c.Leader()
	var nodes []state.NodeID
	for _, m := range c.View().Members() {
		switch {
		case m.ID == c.ID() || m.Role != clusterpb.Role_ROLE_VOTER:
		case m.ID == leader:
			nodes = append([]state.NodeID{m.ID}, nodes...)
		default:
			nodes = append(nodes, m.ID)
		}
	}
	return nodes
}
