package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// engineLease is how long an instance that is cut off keeps its objects, with a margin for its clock.
const engineLease = 25 * time.Second

// Handover is an entry of the log that may have replaced the live versions of some functions that run a single version.
type Handover struct {
	App       state.AppName
	Functions []state.FunctionName
	Index     state.Index
}

// HandOver is [Instances.AwaitHandover] for those of the functions that run a single version. before is the view before
// the entry at index.
func (d *Deployer) HandOver(ctx context.Context, before *state.View, index state.Index, app state.AppName, names ...state.FunctionName) (warnings []string, _ error) {
	h := Handover{App: app, Index: index}
	for _, name := range names {
		f := before.StoredFunction(state.FunctionKey{App: app, Name: name})
		if f != nil && slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return v.Config.GetSingleVersion() }) {
			h.Functions = append(h.Functions, name)
		}
	}
	if h.Functions == nil {
		return nil, nil
	}
	return d.Instances.AwaitHandover(ctx, h)
}

// AwaitHandover blocks until only live versions can run the functions' objects. It waits out the lease of a node
// that does not answer, and names that in a warning.
func (s *Instances) AwaitHandover(ctx context.Context, h Handover) (warnings []string, _ error) {
	began := time.Now()
	silentSince := map[state.NodeID]time.Time{}
	for _, peer := range s.Cluster.Peers() {
		silentSince[peer.ID] = began
		if !peer.Alive && !peer.Since.IsZero() {
			silentSince[peer.ID] = peer.Since
		}
	}
	for round := 0; ; round++ {
		var waiting []string
		warnings = nil
		for _, r := range s.handOver.Live(ctx, h) {
			switch name := r.Member.Name; {
			case r.Err == nil:
				silentSince[r.Member.ID] = time.Now()
				for _, key := range r.Reply {
					waiting = append(waiting, fmt.Sprintf("%s still runs %s", name, key))
				}
			case !h.concerns(s.Cluster.View(), r.Member):
			case time.Since(silentSince[r.Member.ID]) < engineLease:
				waiting = append(waiting, name+" does not answer")
			default:
				warnings = append(warnings, fmt.Sprintf("%s has not confirmed that its objects have moved (%v); "+
					"if it is down or cut off, its leases have expired, and otherwise see `covey status`", name, r.Err))
			}
		}
		warnings = warnings[:min(len(warnings), maxHolders)]
		if len(waiting) == 0 && ctx.Err() == nil {
			return warnings, nil
		}
		pause := backoff.Exponential(20*time.Millisecond, 250*time.Millisecond, round)
		if time.Since(began) > retireTimeout || !backoff.Sleep(ctx, pause) {
			return warnings, errdefs.New(errdefs.ErrConflict, "the change is live, but objects may still run the old code, because "+
				strings.Join(waiting[:min(len(waiting), maxHolders)], ", and ")+"; see `covey status`, or deploy again to keep waiting")
		}
	}
}

// handOverHere does not wait, so that the asking node can tell a slow handover from a lost node.
func (s *Instances) handOverHere(_ context.Context, h Handover) (owners []executor.Key, _ error) {
	if applied := s.Cluster.View().Index(); applied < h.Index {
		return nil, fmt.Errorf("it has applied entry %d, but not %d", applied, h.Index)
	}
	for _, name := range h.Functions {
		owners = append(owners, s.Executor.HandOver(string(h.App), string(name))...)
	}
	return owners, nil
}

// concerns reports whether a node may have run one of the functions.
func (h Handover) concerns(view *state.View, m *state.Member) bool {
	return slices.ContainsFunc(h.Functions, func(name state.FunctionName) bool {
		f := view.StoredFunction(state.FunctionKey{App: h.App, Name: name})
		return f != nil && slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return m.Eligible(v.Config) })
	})
}
