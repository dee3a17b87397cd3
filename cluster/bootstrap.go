package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/google/uuid"
	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

const (
	// firstJoinTokenTTL is the lifetime of the join token that Init creates.
	firstJoinTokenTTL = time.Hour

	pendingFile = "pending"
	restoreFile = "restore"
)

// InitResult holds the IDs and initial credentials of a new cluster. The secrets cannot
// be retrieved later.
type InitResult struct {
	ClusterID state.ClusterID
	NodeID    state.NodeID
	// AdminToken is the secret of the first API token, which has full access and does
	// not expire.
	AdminToken string
	// JoinToken lets machines join for an hour. Empty if the peer port is not known
	// yet; see Cluster.CreateJoinToken.
	JoinToken string
	// Lost describes what Restore could not bring back without the key-encryption key.
	Lost []string
}

// Init creates the data directory of a new cluster's first node: IDs, certificate
// authority, keys and initial tokens. Start the node with Open and Run. If the
// directory already holds a node, Init returns ErrExists, so a second cluster cannot be
// created by accident.
func Init(_ context.Context, cfg Config) (*InitResult, error) {
	result, err := initDir(cfg)
	if err != nil {
		return nil, fmt.Errorf("init cluster: %w", err)
	}
	return result, nil
}

func initDir(cfg Config) (*InitResult, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	dir, err := openEmptyDir(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := dir.checkNotRestoring(); err != nil {
		return nil, err
	}
	return bootstrap(cfg, dir, nil, nil)
}

// openEmptyDir is like openDataDir, but returns ErrExists if the directory holds a node.
func openEmptyDir(path string) (*dataDir, error) {
	dir, err := openDataDir(path)
	if err != nil {
		return nil, err
	}
	if _, err := dir.identity(); !errors.Is(err, ErrNotInitialized) {
		return nil, errors.Join(ErrExists, err, dir.Close())
	}
	return dir, nil
}

// bootstrap fills the data directory of a new cluster. If view is not nil, it becomes
// the initial state. ring holds the keys of its sealed values, or is nil.
func bootstrap(cfg Config, dir *dataDir, view *state.View, ring pki.Keyring) (*InitResult, error) {
	if err := dir.clearAttempt(); err != nil {
		return nil, err
	}
	now := cfg.Clock.Now()
	id, authority, err := bootstrapKeys(dir, cmp.Or(cfg.NewID, state.ClusterID(uuid.NewString())), now, ring)
	if err != nil {
		return nil, err
	}
	result := &InitResult{ClusterID: id.Cluster, NodeID: id.ID}
	commands, err := firstCommands(cfg, authority, result)
	if err != nil {
		return nil, err
	}
	if view != nil {
		next := view.ForNewCluster(id.Cluster).WithBlobStore(cfg.BlobStore)
		if ring != nil {
			next = next.WithSealed(view)
		} else {
			result.Lost = view.DescribeSealed()
		}
		if err := dir.setFeatures(next.Features()); err != nil {
			return nil, err
		}
		if err := integrity.WriteStream(dir.file(restoreFile), next.Snapshot); err != nil {
			return nil, err
		}
	}
	if err := dir.setPending(commands); err != nil {
		return nil, err
	}
	if err := dir.setEpoch(uuid.NewString()); err != nil {
		return nil, err
	}
	if err := fsync.WriteFile(dir.file(bootstrapFile), nil); err != nil {
		return nil, err
	}
	// Write the identity last, because it marks the directory as initialized.
	return result, dir.setIdentity(id)
}

// bootstrapKeys creates the CA and the first node's certificate.
func bootstrapKeys(dir *dataDir, cluster state.ClusterID, now time.Time, ring pki.Keyring) (identity, *pki.Authority, error) {
	fail := func(err error) (identity, *pki.Authority, error) { return identity{}, nil, err }
	authority, err := pki.NewAuthority(cluster)
	if err != nil {
		return fail(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		return fail(err)
	}
	node, err := pki.DeriveNodeID(&key.PublicKey)
	if err != nil {
		return fail(err)
	}
	csr, err := pki.NewRequest(key, node)
	if err != nil {
		return fail(err)
	}
	certificate, err := authority.Sign(csr, node, now)
	if err != nil {
		return fail(err)
	}
	own, err := pki.NewIdentity(key, certificate)
	if err != nil {
		return fail(err)
	}
	if ring == nil {
		ring = pki.NewSymmetricKey()
	}
	_, err = pki.CreateCredentials(dir.file(keysDir), authority, own, pki.NewSymmetricKey(), ring)
	return identity{ID: node, Cluster: cluster, Created: now}, authority, err
}

// firstCommands returns the commands for the first leader to commit, and stores the
// token secrets in result.
func firstCommands(cfg Config, authority *pki.Authority, result *InitResult) (_ []*clusterpb.Command, err error) {
	if cfg.AdminToken == nil {
		result.AdminToken = "covey_" + pki.NewSecret()
	} else if result.AdminToken, err = cfg.AdminToken(authority.Hash()); err != nil {
		return nil, err
	}
	commands := []*clusterpb.Command{
		{Op: &clusterpb.Command_BootstrapCluster{BootstrapCluster: &clusterpb.BootstrapCluster{
			ClusterId: string(result.ClusterID),
		}}},
		{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: &clusterpb.Token{
			Id: ulid.Make().String(), Hash: secretHash(result.AdminToken), Kind: clusterpb.TokenKind_TOKEN_KIND_API,
			Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_ADMIN}, Description: "first admin token", CaHash: authority.Hash(),
		}}}},
	}
	address, err := cfg.Peer.advertisedUnbound()
	if err != nil {
		return nil, err
	}
	if portOf(address) != "0" {
		token, command := newJoinToken(authority, []string{address}, &clusterpb.Token{ExpiresUnixMs: cfg.Clock.Now().Add(firstJoinTokenTTL).UnixMilli()})
		result.JoinToken = token
		commands = append(commands, command)
	}
	for _, command := range commands {
		command.Id = ulid.Make().String()
	}
	return commands, nil
}

// newJoinToken completes a record that has the terms of a join token. It returns the token and the
// command that registers it.
func newJoinToken(authority *pki.Authority, addresses []string, record *clusterpb.Token) (string, *clusterpb.Command) {
	token := pki.JoinToken{
		CAHash: authority.Hash(), Cluster: authority.Cluster(), Addresses: addresses,
		ID: state.TokenID(ulid.Make().String()), Secret: pki.NewSecret(),
	}
	record.Id = string(token.ID)
	record.Hash = secretHash(token.Secret)
	record.Kind = clusterpb.TokenKind_TOKEN_KIND_JOIN
	record.CaHash = token.CAHash
	record.Description = "join token"
	if record.GetEphemeral() {
		record.Description = "join token for ephemeral nodes"
	}
	return token.String(), &clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: record}}}
}

// secretHash returns the hash that the state stores in place of a secret.
func secretHash(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

// setPending saves commands for this node to commit when it first becomes leader.
func (d *dataDir) setPending(commands []*clusterpb.Command) error {
	var b bytes.Buffer
	for _, command := range commands {
		if _, err := protodelim.MarshalTo(&b, command); err != nil {
			return fmt.Errorf("write pending commands: %w", err)
		}
	}
	return integrity.WriteFile(d.file(pendingFile), b.Bytes())
}

// pending reads the commands saved by setPending. ok is false if there are none.
func (d *dataDir) pending() (commands []*clusterpb.Command, ok bool, err error) {
	data, err := integrity.ReadFile(d.file(pendingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read pending commands: %w", err)
	}
	for r := bufio.NewReader(bytes.NewReader(data)); ; {
		command := &clusterpb.Command{}
		err := protodelim.UnmarshalFrom(r, command)
		if errors.Is(err, io.EOF) {
			return commands, true, nil
		}
		if err != nil {
			return nil, false, fmt.Errorf("read pending commands: %w", err)
		}
		commands = append(commands, command)
	}
}

// clearPending deletes the pending commands once they are committed. It deletes the
// bootstrap marker first, because that file permits starting a new Raft log.
func (d *dataDir) clearPending() error {
	for _, name := range []string{bootstrapFile, restoreFile, pendingFile} {
		if err := os.Remove(d.file(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clear pending commands: %w", err)
		}
	}
	return nil
}

// clearAttempt deletes what an interrupted Init left in a directory without an identity.
// Its bootstrap marker would make a joining node start a second Raft log. Forget leaves a marker too.
func (d *dataDir) clearAttempt() error {
	return errors.Join(d.clearPending(), filetree.Remove(d.file(keysDir)), filetree.Remove(d.file(departedFile)))
}

// commitPending commits the commands left by a bootstrap or recovery. It runs on the
// leader and is idempotent.
func (c *Cluster) commitPending(ctx context.Context) error {
	commands, ok, err := c.dir.pending()
	if err != nil || !ok {
		return err
	}
	if c.View().ClusterID() == "" {
		if err := c.installRestored(ctx); err != nil {
			return err
		}
	}
	commands = append(commands, &clusterpb.Command{Op: &clusterpb.Command_PutMember{
		PutMember: &clusterpb.PutMember{Member: c.describe()},
	}})
	for _, command := range commands {
		result, err := c.proposeHere(ctx, c.complete(command))
		if err != nil {
			return fmt.Errorf("commit pending command: %w", err)
		}
		if r := result.GetRefusal(); r != nil && r.GetCode() != clusterpb.RefusalCode_REFUSAL_CODE_EXISTS &&
			r.GetCode() != clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND {
			return fmt.Errorf("commit pending command: %w", state.Refused(result))
		}
	}
	return errors.Join(filetree.Remove(c.dir.file(restoringFile)), c.dir.clearPending())
}

// installRestored installs a backup as the new cluster's initial state.
func (c *Cluster) installRestored(ctx context.Context) error {
	path := c.dir.file(restoreFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	err := integrity.ReadStream(path, func(r *io.SectionReader) error {
		view, err := state.ReadSnapshot(io.NewSectionReader(r, 0, r.Size()))
		if err != nil {
			return err
		}
		after := clock.SkipTo(c.cfg.Clock.Now(), uint64(view.Index())) // an index is a revision, which clients keep
		return c.group.Install(ctx, raftgroup.Index(after), r.Size(), r)
	})
	if err != nil {
		return fmt.Errorf("install restored state: %w", err)
	}
	return nil
}
