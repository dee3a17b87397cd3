// Package keys does the work that needs the cluster's secret keys: sealing values, deriving
// the keys of AWS signatures, and issuing the API's certificate. Only voters hold those keys,
// so each operation runs here on a voter, and asks a voter on any other node.
package keys

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/nodepb"
)

// voterTimeout bounds the request to one voter, so that a dead one leaves time to try another.
const voterTimeout = time.Second

// Vault seals and opens secrets with the cluster's key-encryption key. A voter does so
// locally, and other nodes ask a voter. Neither needs a quorum. It is safe for concurrent use.
type Vault struct {
	cluster *cluster.Cluster
	log     zerolog.Logger
}

// NewVault returns a node's vault, and serves other nodes with it. Call it before the cluster runs.
func NewVault(c *cluster.Cluster, log zerolog.Logger) *Vault {
	v := &Vault{cluster: c, log: log}
	nodepb.RegisterKeysServer(c, &server{vault: v})
	return v
}

// Seal encrypts a secret for the replicated state. Open needs the same name, which has
// the form KIND:ID.
func (v *Vault) Seal(ctx context.Context, name string, secret []byte) (sealed []byte, err error) {
	if kek := v.currentKEK(); kek != nil {
		return pki.Seal(kek, name, secret)
	}
	err = v.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (bool, error) {
		reply, err := voter.Seal(ctx, &nodepb.SealRequest{Name: name, Secret: secret})
		sealed = reply.GetSealed()
		return err == nil, err
	})
	if err != nil {
		return nil, fmt.Errorf("seal %s: %w: %w", name, errdefs.ErrNoQuorum, err)
	}
	return sealed, nil
}

// Open decrypts the output of Seal. It does not cache.
func (v *Vault) Open(ctx context.Context, name string, sealed []byte) (secret []byte, err error) {
	if ring := v.completeKeyring(); ring != nil {
		return ring.Unseal(name, sealed)
	}
	var lost bool
	err = v.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (bool, error) {
		reply, err := voter.Unseal(ctx, &nodepb.UnsealRequest{Name: name, Sealed: sealed})
		secret, lost = reply.GetSecret(), status.Code(err) == codes.DataLoss
		return err == nil, err
	})
	if lost {
		return nil, fmt.Errorf("open %s: %w", name, pki.ErrOtherKey)
	} else if err != nil {
		return nil, fmt.Errorf("ask a voter to open %s: %w: %w", name, errdefs.ErrNoQuorum, err)
	}
	return secret, nil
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

// askVoters calls ask for each voter in turn until it reports success. Otherwise it
// returns the collected errors.
func (v *Vault) askVoters(ctx context.Context, ask func(context.Context, nodepb.KeysClient) (done bool, err error)) error {
	voters := v.voters()
	if len(voters) == 0 {
		return errors.New("no voter is known")
	}
	var failed error
	for _, voter := range voters {
		conn, err := v.cluster.Conn(ctx, voter)
		if err == nil {
			one, cancel := context.WithTimeout(ctx, voterTimeout)
			var done bool
			done, err = ask(one, nodepb.NewKeysClient(conn))
			cancel()
			if done {
				return nil
			}
		}
		failed = errors.Join(failed, err)
		if ctx.Err() != nil {
			return errors.Join(failed, ctx.Err())
		}
	}
	return failed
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

// server serves non-voters. The peer port has already authenticated them as members.
type server struct {
	nodepb.UnimplementedKeysServer
	vault *Vault
}

// Seal implements nodepb.KeysServer.
func (s *server) Seal(_ context.Context, req *nodepb.SealRequest) (*nodepb.SealReply, error) {
	kek := s.vault.currentKEK()
	if kek == nil {
		return nil, fmt.Errorf("seal: %w", cluster.ErrTryAnother)
	}
	sealed, err := pki.Seal(kek, req.GetName(), req.GetSecret())
	if err != nil {
		return nil, err
	}
	return &nodepb.SealReply{Sealed: sealed}, nil
}

// Unseal implements nodepb.KeysServer.
func (s *server) Unseal(_ context.Context, req *nodepb.UnsealRequest) (*nodepb.UnsealReply, error) {
	if strings.HasPrefix(req.GetName(), auth.SealName("")) {
		return nil, fmt.Errorf("the secrets of access keys stay on the voters: %w", cluster.ErrDenied)
	}
	ring := s.vault.completeKeyring()
	if ring == nil {
		return nil, fmt.Errorf("unseal: %w", cluster.ErrTryAnother)
	}
	secret, err := ring.Unseal(req.GetName(), req.GetSealed())
	if errors.Is(err, pki.ErrOtherKey) {
		return nil, status.Error(codes.DataLoss, err.Error())
	}
	return &nodepb.UnsealReply{Secret: secret}, err
}
