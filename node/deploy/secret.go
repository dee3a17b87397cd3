package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/keys/secrets"
)

const (
	// retireTimeout bounds the wait for instances with a secret's old value. The nodes go on after it.
	retireTimeout = 5 * time.Minute
	// silenceTimeout is how long a node may fail to answer meanwhile.
	silenceTimeout = 15 * time.Second
	// maxHolders bounds the versions and nodes that an error names.
	maxHolders = 5
)

// SecretChange is the entry of the log that has set or deleted a secret.
type SecretChange struct {
	App   state.AppName
	Name  string
	Index state.Index
}

// RetireSecret blocks until no new call, on any node, can get the value from before a change. Otherwise its error
// names the versions and nodes that may still have it, each with a remedy. The warnings name those that have stopped without trying the new one,
// and ephemeral nodes that are away.
func (s *Instances) RetireSecret(ctx context.Context, change SecretChange) (warnings []string, _ error) {
	began := time.Now()
	answered := map[state.NodeID]time.Duration{} // since began
	for round := 0; ; round++ {
		var problems []string
		warnings = nil
		waiting := false
		for _, r := range s.retire.Live(ctx, change) {
			if r.Err == nil {
				answered[r.Member.ID] = time.Since(began)
			} else if !change.concerns(s.Cluster.View(), r.Member.ID) {
				continue
			} else if r.Member.Ephemeral() && !s.Cluster.Alive(r.Member.ID) {
				warnings = append(warnings, fmt.Sprintf("ephemeral node %s is away, and gets no calls from the others; "+
					"if it is running, it has the old value until it reconnects", r.Member.Name))
			} else {
				waiting = waiting || time.Since(began)-answered[r.Member.ID] < silenceTimeout
				problems = append(problems, fmt.Sprintf("%s has not confirmed the change (%v); if it is running, "+
					"it has the old value until it catches up, so reconnect or stop it", r.Member.Name, r.Err))
			}
			for _, h := range r.Reply {
				if h.Untried {
					warnings = append(warnings, fmt.Sprintf("%s had no room for a second instance of %s, so the old one has stopped "+
						"before the new value was tried; call the function to see that it starts", r.Member.Name, h.Key))
					continue
				}
				waiting = waiting || h.Failure == ""
				problems = append(problems, describeHolder(h, r.Member.Name))
			}
		}
		warnings = warnings[:min(len(warnings), maxHolders)]
		if len(problems) == 0 {
			return warnings, nil
		}
		pause := backoff.Exponential(20*time.Millisecond, 500*time.Millisecond, round)
		if !waiting || time.Since(began) > retireTimeout || !backoff.Sleep(ctx, pause) {
			if more := len(problems) - maxHolders; more > 0 {
				problems = append(problems[:maxHolders], fmt.Sprintf("and %d more; see `covey status`", more))
			}
			return warnings, errors.New(strings.Join(problems, "\n"))
		}
	}
}

func describeHolder(h executor.Holder, node string) string {
	if h.Failure == "" {
		return fmt.Sprintf("%s is still replacing the instances of %s; see `covey status`, or set the same value again to keep waiting", node, h.Key)
	}
	return fmt.Sprintf("%s cannot start with the new value on %s, so its old instances keep serving (%.500s); set a value that works", h.Key, node, h.Failure)
}

// retireHere does not wait for the replacements, so that the asking node can tell a slow start from a lost node.
// Webhooks, connections and AWS's APIs take the value from the view.
func (s *Instances) retireHere(_ context.Context, change SecretChange) ([]executor.Holder, error) {
	view := s.Cluster.View()
	if view.Index() < change.Index {
		return nil, fmt.Errorf("it has applied entry %d, but not %d", view.Index(), change.Index)
	}
	uses := func(spec *executor.Spec) bool {
		return spec.Source != nil && change.isNeeded(spec.Source, secrets.Needs{All: true})
	}
	if secret := view.Secret(change.App, change.Name); secret != nil {
		return s.Executor.RenewSecrets(uses, secret.GetRevision()), nil
	}
	return s.Executor.RevokeSecrets(uses, uint64(change.Index)), nil
}

// concerns reports whether a node has a use for the secret.
func (c SecretChange) concerns(view *state.View, node state.NodeID) bool {
	for _, f := range view.StoredFunctions(c.App) {
		for _, v := range f.Versions {
			if c.isNeeded(v, secrets.NeedsOf(view, node, v)) {
				return true
			}
		}
	}
	for _, engine := range view.Engines(c.App) {
		if engine.GetPasswordSecret() == c.Name || engine.GetKeySecret() == c.Name {
			return true
		}
	}
	return false
}

func (c SecretChange) isNeeded(v *state.Version, needs secrets.Needs) bool {
	return v.Key.App == c.App && slices.ContainsFunc(state.SecretRefs(v.Config), func(ref state.SecretRef) bool {
		return ref.Name == c.Name && needs.Secret(ref)
	})
}
