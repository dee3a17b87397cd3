package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// resealBytes is the approximate size of one Reseal command.
	resealBytes = 1 << 20
	// resealRounds limits the passes over values that others keep sealing with an old key.
	resealRounds = 5
)

// RotateKEK replaces the key-encryption key, and returns how many values it has sealed again. It
// runs on a voter, and needs all the others. Every value stays readable if it is interrupted,
// and the next rotation completes the work. See cluster/DESIGN.md.
func (c *Cluster) RotateKEK(ctx context.Context) (resealed int, err error) {
	keys, ok := c.creds.CAKeys()
	if !ok {
		return 0, fmt.Errorf("rotate the sealing key: %w", ErrTryAnother)
	}
	if err := c.shareKeys(ctx); err != nil { // before adding a key that would stay unused
		return 0, err
	}
	key := pki.NewSymmetricKey()
	keys.KEK = key
	if err := c.creds.StoreCAKeys(keys); err != nil {
		return 0, err
	}
	if err := c.shareKeys(ctx); err != nil {
		return 0, err
	}
	use := &clusterpb.UseSealingKey{Fingerprint: pki.Fingerprint(key)}
	if err := c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_UseSealingKey{UseSealingKey: use}}); err != nil {
		return 0, err
	}
	if err := c.shareKeys(ctx); err != nil { // a node may have become a voter meanwhile
		return 0, err
	}
	retire := new(clusterpb.RetireSealingKeys)
	for _, old := range c.KEK().Keys() {
		if !bytes.Equal(old, key) {
			retire.Fingerprints = append(retire.Fingerprints, pki.Fingerprint(old))
		}
	}
	for range resealRounds {
		var n int
		if n, err = c.reseal(ctx, key); err != nil {
			return resealed, err
		}
		resealed += n
		err = c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_RetireSealingKeys{RetireSealingKeys: retire}})
		if _, refused := errors.AsType[*state.RefusalError](err); !refused {
			break
		}
	}
	return resealed, err
}

// shareKeys sends this node's keys to all other voters.
func (c *Cluster) shareKeys(ctx context.Context) error {
	view, err := c.Consistent(ctx)
	if err != nil {
		return err
	}
	for _, m := range view.Members() {
		// Raft learns of a new voter before the state does.
		if m.ID == c.ID() || m.Role != clusterpb.Role_ROLE_VOTER && c.group.RoleOf(raftgroup.NodeID(m.ID)) != raftgroup.Voter {
			continue
		}
		if err := c.sendCAKeys(ctx, m.ID); err != nil {
			return errdefs.New(errdefs.ErrConflict, fmt.Sprintf("every voter needs the new key; start or remove %s: %v", m.Name, err))
		}
	}
	return nil
}

// reseal seals with key the values that this node's other keys can open.
func (c *Cluster) reseal(ctx context.Context, key []byte) (n int, err error) {
	view, err := c.Consistent(ctx)
	if err != nil {
		return 0, err
	}
	if !bytes.Equal(view.SealingKey().GetCurrent(), pki.Fingerprint(key)) {
		// Two rotations would keep undoing each other's work.
		return 0, errors.New("another rotation has taken over")
	}
	ring := c.KEK()
	values := view.SealedValues()
	values = slices.DeleteFunc(values, func(s *clusterpb.Sealed) bool {
		by := ring.Find(state.SealedBy(s.GetValue())) // nil after a restore without the key
		return by == nil || bytes.Equal(by, key)
	})
	op := new(clusterpb.Reseal)
	size := 0
	for i, s := range values {
		plain, err := ring.Unseal(s.GetName(), s.GetValue())
		if err != nil {
			return n, fmt.Errorf("open %s: %w", s.GetName(), err)
		}
		sealed, err := pki.Seal(key, s.GetName(), plain)
		if err != nil {
			return n, err
		}
		sum := sha256.Sum256(s.GetValue())
		op.Old = append(op.Old, sum[:])
		op.New = append(op.New, sealed)
		size += len(sum) + len(sealed)
		if size < resealBytes && i < len(values)-1 {
			continue
		}
		if err := c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_Reseal{Reseal: op}}); err != nil {
			return n, err
		}
		n = i + 1
		op = new(clusterpb.Reseal)
		size = 0
	}
	return n, nil
}
