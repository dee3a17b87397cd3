package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/feature"
)

// CheckBuild returns state.ErrBuildTooOld if this build must not run on an initialized data
// directory. It writes nothing and takes no lock, so call it before anything that does.
//
// If a newer build has run there last, the cluster may have begun to use its features while the
// node was down. CheckBuild then asks the other members, for at most Timings.Raft.Dial. If none
// answers, the node may start, or a whole cluster could never go back.
//
// It also asks them if the directory has an earlier format, and returns ErrOldFormat while one runs a build of that format.
func CheckBuild(ctx context.Context, cfg Config) error {
	dir := &dataDir{path: cfg.DataDir}
	id, err := dir.identity()
	if err != nil {
		return err
	}
	view, err := dir.peekState()
	if err != nil {
		return err
	}
	self := view.Member(id.ID)
	converts := id.Format < dirFormat
	goesBack := self != nil && feature.Missing(self.Features, feature.Known()) != nil
	if !converts && !goesBack {
		return nil
	}
	creds, err := pki.OpenCredentials(dir.file(keysDir))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timings.Raft.Dial)
	defer cancel()
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(maxSeedMembers)
	for _, peer := range dir.peers() {
		asking.Go(func() error {
			res := cfg.askMember(ctx, creds, peer)
			if res.GetCertificate() == nil {
				return nil
			}
			if converts {
				return checkFormat("the node at "+peer.Peer, res.GetFormat())
			}
			// The cluster can use only what this node has announced, whatever a member claims.
			unannounced := func(name string) bool { return !slices.Contains(self.Features, name) }
			return state.CheckFeatures(slices.DeleteFunc(res.GetFeatures(), unannounced))
		})
	}
	return asking.Wait()
}

// checkFormat refuses a machine that cannot work with this one.
func checkFormat(who string, format uint32) error {
	if format < dirFormat {
		return fmt.Errorf("%s %w", who, ErrOldFormat)
	}
	return nil
}

// askMember returns a member's format and the features in use, or nil if the member does not answer.
// A renewal works even after a long absence, and changes nothing unless its result is stored.
func (c *Config) askMember(ctx context.Context, creds *pki.Credentials, peer knownPeer) *clusterpb.RenewResponse {
	res, err := c.askRenewal(ctx, creds, peer.Peer, func(leaf *x509.Certificate) error {
		node, err := creds.Identify(leaf)
		if err == nil && node != peer.ID {
			return ErrUnknownNode
		}
		return err
	})
	if err != nil {
		c.Logger.Debug().Err(err).Str("peer", string(peer.ID)).Msg("failed to ask for the features in use")
	}
	return res
}

// PeekState returns the state that a stopped node has applied. It changes nothing.
func PeekState(dir string) (*state.View, error) { return (&dataDir{path: dir}).peekState() }

// peekState reads as much of the local state as is intact, and repairs nothing. Its only error is
// state.ErrBuildTooOld, which featuresFile misses if it is lost, or a crash came before its update.
func (d *dataDir) peekState() (*state.View, error) {
	local := &localState{dir: d.file(copyDir)}
	store := state.New()
	position, err := local.loadSnapshot(store)
	if err == nil {
		_, _, err = local.loadJournal(store, position)
	}
	switch {
	case errors.Is(err, state.ErrBuildTooOld):
		return nil, fmt.Errorf("read %s: %w", local.dir, err)
	case errors.Is(err, state.ErrTooNew):
		return nil, fmt.Errorf("%w: read %s: %w; install the newer build", state.ErrBuildTooOld, local.dir, err)
	}
	return store.View(), nil
}
