package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/internal/integrity"
)

// featuresFile lists the features in use. An older build can read it without opening anything else.
const featuresFile = "features"

// RequireFeatures returns nil if entries of either group may use the features. If some members
// lack one, its error wraps errdefs.ErrConflict and names them. Only the first use of a feature
// blocks, like Propose. That use ends the way back to builds without the feature.
func (c *Cluster) RequireFeatures(ctx context.Context, names []string) error {
	refused, err := c.requireFeatures(ctx, names)
	if refused != nil {
		return errdefs.New(errdefs.ErrConflict, refused.GetRefusal().GetMessage())
	}
	return err
}

// requireFeatures returns a result only if it is a refusal.
func (c *Cluster) requireFeatures(ctx context.Context, names []string) (refused *clusterpb.Result, _ error) {
	if feature.Missing(names, c.View().Features()) == nil {
		return nil, nil
	}
	if err := c.awaitOwnRecord(ctx, names); err != nil {
		return nil, err
	}
	// A burst of first writes would overload the control group with the same proposal, so the callers take turns.
	select {
	case c.firstUse <- struct{}{}:
		defer func() { <-c.firstUse }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait to use a new feature: %w", errdefs.ErrOverloaded, context.Cause(ctx))
	}
	first := feature.Missing(names, c.View().Features())
	if first == nil {
		return nil, nil
	}
	ctx = context.WithValue(ctx, actorKey{}, nil) // every build must understand this command, and an actor can have new fields
	result, err := c.Propose(ctx, &clusterpb.Command{Op: &clusterpb.Command_RequireFeatures{
		RequireFeatures: &clusterpb.RequireFeatures{Names: first},
	}})
	if err != nil {
		return nil, fmt.Errorf("begin to use a new feature: %w", err)
	}
	if result.GetRefusal() != nil {
		return result, nil
	}
	return nil, nil
}

// awaitOwnRecord waits until this node's member record lists those of the features that its build knows.
// An upgraded node serves before syncMember has updated the record, and would be told to upgrade itself.
func (c *Cluster) awaitOwnRecord(ctx context.Context, names []string) error {
	unknown := len(feature.Missing(names, feature.Known()))
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.Propose)
	defer cancel()
	for {
		changed := c.Changed()
		if m := c.View().Member(c.id.ID); m == nil || len(feature.Missing(names, m.Features)) <= unknown {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: report this node's new build: %w", ErrNoLeader, context.Cause(ctx))
		}
	}
}

// saveFeatures keeps featuresFile up to date until ctx is done.
func (c *Cluster) saveFeatures(ctx context.Context) error {
	var saved []string
	return c.Watch(ctx, copyRetry, func(view *state.View) bool {
		if slices.Equal(view.Features(), saved) {
			return true
		}
		if err := c.dir.setFeatures(view.Features()); err != nil {
			c.log.Warn().Err(err).Msg("failed to save the features in use")
			return false
		}
		saved = view.Features()
		return true
	})
}

func (d *dataDir) setFeatures(names []string) error {
	if len(names) == 0 {
		return nil
	}
	return integrity.WriteFile(d.file(featuresFile), []byte(strings.Join(names, "\n")+"\n"))
}

// checkFeatures returns state.ErrBuildTooOld if this build must not open the directory.
func (d *dataDir) checkFeatures() error {
	data, err := integrity.ReadFile(d.file(featuresFile))
	if err != nil {
		return nil // the state has the same list, and CheckBuild reads it
	}
	return state.CheckFeatures(strings.Fields(string(data)))
}
