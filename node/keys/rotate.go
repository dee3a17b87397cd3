package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/auth"
)

const (
	// rotateTimeout bounds a rotation, which takes a few commands per megabyte of sealed values.
	rotateTimeout = 5 * time.Minute
	// exportTimeout allows for an election, because an export reads consistently.
	exportTimeout = 5 * time.Second
)

// rotation counts the values that were sealed again, or says why it is incomplete.
type rotation struct {
	Resealed int
	Failure  string
}

// Rotate replaces the sealing key, and counts the values that it sealed again. It blocks until
// that is done.
func (v *Vault) Rotate(ctx context.Context) (resealed int, err error) {
	// An interrupted rotation is harmless, but leaves the old key in use.
	reply, err := askKeyHolder(context.WithoutCancel(ctx), v, v.rotate, struct{}{})
	if err != nil {
		return 0, fmt.Errorf("ask a voter to rotate the key: %w: %w", errdefs.ErrNoQuorum, err)
	} else if reply.Failure != "" {
		return 0, errdefs.New(errdefs.ErrConflict, "the rotation is incomplete, and all values remain readable: "+reply.Failure)
	}
	return reply.Resealed, nil
}

func (v *Vault) rotateHere(ctx context.Context, _ struct{}) (rotation, error) {
	if v.completeKeyring() == nil {
		return rotation{}, errNoKey
	}
	n, err := v.cluster.RotateKEK(ctx)
	if err != nil {
		return rotation{Failure: err.Error()}, nil
	}
	return rotation{Resealed: n}, nil
}

// Export returns the key-encryption keys, encrypted to the recipients by a voter.
func (v *Vault) Export(ctx context.Context, recipients []string) ([]byte, error) {
	if err := CheckRecipients(recipients); err != nil {
		return nil, err
	}
	if c := v.cluster; !c.HasRole(c.ID(), query.Voter) && !c.View().WritesBackups(c.ID()) {
		return nil, errdefs.New(auth.ErrDenied, "this node is not a voter, so its root user cannot back up the sealing key; use a token (`covey login`), or a voter")
	}
	encrypted, err := askKeyHolder(ctx, v, v.export, recipients)
	if err != nil {
		return nil, fmt.Errorf("ask a voter for the sealing key: %w: %w", errdefs.ErrNoQuorum, err)
	}
	return encrypted, nil
}

// CheckRecipients refuses what Export would. Its error does not quote a recipient, which may be a private key.
func CheckRecipients(recipients []string) error {
	if _, err := parseRecipients(recipients); err != nil {
		return errdefs.New(errdefs.ErrInvalid, "a recipient must be a public key from age-keygen, which starts with age1")
	}
	return nil
}

func parseRecipients(recipients []string) ([]age.Recipient, error) {
	return age.ParseRecipients(strings.NewReader(strings.Join(recipients, "\n")))
}

func (v *Vault) exportHere(ctx context.Context, names []string) ([]byte, error) {
	view, err := v.cluster.Consistent(ctx) // a lagging voter could think that it has every key
	if err != nil {
		return nil, err
	}
	ring := v.completeKeyring()
	if ring == nil {
		return nil, errNoKey
	}
	if node, restricted := v.nonVoter(ctx); restricted && !(view.WritesBackups(node) && slices.Equal(names, view.Backups().GetSchedule().GetRecipients())) {
		return nil, fmt.Errorf("a non-voter gets the key only for the recipients of the backups that it writes: %w", cluster.ErrDenied)
	}
	recipients, err := parseRecipients(names)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	w, err := age.Encrypt(&b, recipients...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(ring)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// Import is the inverse of Export. identities holds the content of an age key file.
func Import(encrypted io.Reader, identities []byte) (pki.Keyring, error) {
	parsed, err := age.ParseIdentities(bytes.NewReader(identities))
	if err != nil {
		return nil, errors.New("the identity is not a key file from age-keygen") // err may quote it
	}
	r, err := age.Decrypt(encrypted, parsed...)
	if err != nil {
		return nil, fmt.Errorf("decrypt the backup's sealing key: %w", err)
	}
	return io.ReadAll(io.LimitReader(r, 1<<20))
}
