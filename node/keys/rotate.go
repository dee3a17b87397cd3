package keys

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/nodepb"
)

// rotateTimeout bounds a rotation, which takes a few commands per megabyte of sealed values.
const rotateTimeout = 5 * time.Minute

// Rotate replaces the sealing key, and counts the values that it sealed again. It blocks until
// that is done.
func (v *Vault) Rotate(ctx context.Context) (resealed int, err error) {
	// An interrupted rotation is harmless, but leaves the old key in use.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rotateTimeout)
	defer cancel()
	reply, err := (&server{vault: v}).Rotate(ctx, nil)
	if voters := v.voters(); err != nil && len(voters) > 0 {
		conn, failed := v.cluster.Conn(ctx, voters[0])
		if err = failed; err == nil {
			reply, err = nodepb.NewKeysClient(conn).Rotate(ctx, new(nodepb.RotateRequest))
		}
	}
	if err != nil {
		return 0, fmt.Errorf("ask a voter to rotate the key: %w: %w", errdefs.ErrNoQuorum, err)
	} else if reply.GetFailure() != "" {
		return 0, rest.Error(http.StatusConflict, wire.CodeConflict, "the rotation is incomplete, and all values remain readable: "+reply.GetFailure())
	}
	return int(reply.GetResealed()), nil
}

// Rotate implements nodepb.KeysServer.
func (s *server) Rotate(ctx context.Context, _ *nodepb.RotateRequest) (*nodepb.RotateReply, error) {
	if s.vault.completeKeyring() == nil {
		return nil, fmt.Errorf("rotate: %w", cluster.ErrTryAnother)
	}
	n, err := s.vault.cluster.RotateKEK(ctx)
	if err != nil {
		return &nodepb.RotateReply{Failure: err.Error()}, nil
	}
	return &nodepb.RotateReply{Resealed: uint64(n)}, nil
}

// Export returns the key-encryption keys, encrypted to the recipients by a voter.
func (v *Vault) Export(ctx context.Context, recipients []string) ([]byte, error) {
	if _, err := parseRecipients(recipients); err != nil {
		return nil, rest.BadRequest("a recipient must be a public key from age-keygen, which starts with age1")
	}
	req := &nodepb.ExportRequest{Recipients: recipients}
	reply, err := (&server{vault: v}).Export(ctx, req)
	if err != nil {
		err = v.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (_ bool, err error) {
			reply, err = voter.Export(ctx, req)
			return err == nil, err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("ask a voter for the sealing key: %w: %w", errdefs.ErrNoQuorum, err)
	}
	return reply.GetEncrypted(), nil
}

func parseRecipients(recipients []string) ([]age.Recipient, error) {
	return age.ParseRecipients(strings.NewReader(strings.Join(recipients, "\n")))
}

// Export implements nodepb.KeysServer.
func (s *server) Export(ctx context.Context, req *nodepb.ExportRequest) (*nodepb.ExportReply, error) {
	_, err := s.vault.cluster.Consistent(ctx) // a lagging voter could think that it has every key
	ring := s.vault.completeKeyring()
	if err != nil || ring == nil {
		return nil, fmt.Errorf("export: %w", errors.Join(err, cluster.ErrTryAnother))
	}
	recipients, err := parseRecipients(req.GetRecipients())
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
	return &nodepb.ExportReply{Encrypted: b.Bytes()}, nil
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
