package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/telemetry/usage"
)

// control adapts the cluster to the API and translates its errors.
type control struct{ cluster *cluster.Cluster }

var _ rest.Control = control{}

// View implements rest.Control.
func (c control) View() *state.View { return c.cluster.View() }

// Consistent implements rest.Control.
func (c control) Consistent(ctx context.Context) (*state.View, error) {
	view, err := c.cluster.Consistent(ctx)
	return view, controlError(err)
}

// Propose implements rest.Control.
func (c control) Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error) {
	result, err := c.cluster.Propose(ctx, cmd)
	return result, controlError(err)
}

func controlError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", rest.ErrNoQuorum, err)
	case errors.Is(err, cluster.ErrOverloaded):
		return fmt.Errorf("%w: %w", rest.ErrOverloaded, err)
	}
	return err
}

// commitUsage commits a closed hour. The hour doubles as the report's sequence number,
// because the hours of one boot are committed in order.
func (n *Node) commitUsage(ctx context.Context, h usage.Hour) error {
	cmd := &clusterpb.RecordUsage{
		Node: string(n.cluster.ID()), Boot: h.Boot, Seq: uint64(h.Start / 3600), HourUnixMs: h.Start * 1000,
	}
	for _, r := range h.Rows {
		cmd.Usage = append(cmd.Usage, usageToPB(r))
	}
	result, err := n.cluster.Propose(ctx, &clusterpb.Command{Op: &clusterpb.Command_RecordUsage{RecordUsage: cmd}})
	if err != nil {
		return err
	}
	return state.Refused(result)
}

// AdminTokenFile is where `covey start --init` writes the first admin token, within the
// data directory. Commands that run on the node read it from there.
const AdminTokenFile = "admin.token"

// adminTokenFor returns the admin token for a new cluster. It syncs the token to disk
// first, because losing it would lock the operator out. It reuses the file of an
// interrupted start.
func adminTokenFor(dataDir string) (string, error) {
	if token, err := ReadAdminToken(dataDir); err == nil && token != "" {
		return token, nil
	}
	token := auth.NewSecret()
	f, err := os.OpenFile(filepath.Join(dataDir, AdminTokenFile), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return "", fmt.Errorf("write admin token: %w", err)
	}
	_, err = fmt.Fprintln(f, token)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return "", fmt.Errorf("write admin token: %w", err)
	}
	return token, nil
}

// ReadAdminToken returns the admin token in a data directory. The error wraps
// fs.ErrNotExist if this node did not create the cluster.
func ReadAdminToken(dataDir string) (string, error) {
	raw, err := os.ReadFile(filepath.Join(dataDir, AdminTokenFile))
	if err != nil {
		return "", fmt.Errorf("read admin token: %w", err)
	}
	return strings.TrimSpace(string(raw)), nil
}
