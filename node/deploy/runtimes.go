package deploy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/invoke"
)

const (
	// unpackTimeout is a node's time to fetch, unpack and probe a runtime.
	unpackTimeout = 15 * time.Minute
	// parallelUnpacks and parallelTrials bound the nodes and the functions that an installation keeps busy.
	parallelUnpacks, parallelTrials = 16, 4
)

// baseReply has either the version of a runtime's interpreter, or what is wrong with its image.
type baseReply struct{ Version, Failure string }

// UnpackRuntime has every reachable node unpack a runtime and start its interpreter, so that no call
// waits for that. It returns the interpreter's version. The error and the warnings are meant for the client.
func (s *Instances) UnpackRuntime(ctx context.Context, view *state.View, r *clusterpb.Runtime) (version string, warnings []string, _ error) {
	members := view.Members()
	replies := make([]baseReply, len(members))
	errs := make([]error, len(members))
	var asking errgroup.Group
	asking.SetLimit(parallelUnpacks)
	for i, m := range members {
		base, fits := invoke.BaseOn(m, r)
		switch {
		case !slices.Contains(m.Runtimes, state.ManagedRuntime):
			errs[i] = errors.New(noManagedRuntimes)
		case !fits:
			errs[i] = fmt.Errorf("the image is not for %s/%s", m.OS, m.Arch)
		case !s.Cluster.Alive(m.ID):
			errs[i] = errors.New("it is down, and will fetch the runtime when it returns")
		default:
			asking.Go(func() error {
				replies[i], errs[i] = s.unpack.Ask(ctx, m.ID, base)
				return nil
			})
		}
	}
	_ = asking.Wait() // the errors are in errs
	for i, m := range members {
		switch {
		case replies[i].Failure != "":
			return "", nil, notInstalled("the image does not work on %s: %s", m.Name, replies[i].Failure)
		case errs[i] != nil:
			warnings = append(warnings, m.Name+": "+status.Convert(errs[i]).Message())
		default:
			version = replies[i].Version
		}
	}
	if version == "" {
		return "", nil, notInstalled("no node could try the image (%s)", strings.Join(warnings, "; "))
	}
	return version, warnings, nil
}

func (s *Instances) unpackHere(ctx context.Context, base runtimes.Base) (baseReply, error) {
	version, err := s.Executor.CheckBase(ctx, base)
	if errors.Is(err, runtimes.ErrCode) {
		return baseReply{Failure: err.Error()}, nil
	}
	return baseReply{Version: version}, err
}

// TryRuntime starts each live version that uses a runtime on its next image, and stops it again. A version
// that fails on the present image too gets a warning, so that it cannot keep the others from a patch.
func (s *Instances) TryRuntime(ctx context.Context, view *state.View, next *clusterpb.Runtime) (warnings []string, _ error) {
	users := slices.DeleteFunc(view.RuntimeUsers(next.GetName()), func(v *state.Version) bool { return !view.Aliased(v.Key) || view.Sidelined(v) })
	warnings = make([]string, len(users))
	trials, ctx := errgroup.WithContext(ctx)
	trials.SetLimit(parallelTrials)
	for i, ver := range users {
		trials.Go(func() error {
			able, err := nodesFor(view, ver.Config)
			if err != nil {
				warnings[i] = fmt.Sprintf("%s was not tried, because no node can run it", ver.Key)
				return nil
			}
			result := s.startOnAny(ctx, view, standIn(view, ver), able, next)
			switch {
			case result.started:
			case result.failure == "" && result.absent:
				warnings[i] = fmt.Sprintf("%s was not tried, because no node with %s is up", ver.Key, state.Selector(ver.Config))
			case result.failure == "":
				return notInstalled("no node can try %s now (%s); --no-check installs it anyway", ver.Key, result.obstacle)
			case s.startOnAny(ctx, view, standIn(view, ver), able, view.Runtime(next.GetName())).broken():
				warnings[i] = fmt.Sprintf("%s starts on neither the old image nor the new one", ver.Key)
			default:
				return notInstalled("with this image, %s %s", ver.Key, result.failure)
			}
			return nil
		})
	}
	err := trials.Wait()
	return slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), err
}

// standIn returns a copy of a version that nodes take for a new one, so its instance gets no calls.
func standIn(view *state.View, ver *state.Version) *state.Version {
	copied := *ver
	copied.Key.Number = view.StoredFunction(ver.Key.FunctionKey()).LastVersion + 1
	copied.Nonce = rand.Uint64()
	return &copied
}

func notInstalled(format string, args ...any) error {
	return errdefs.New(ErrCheckFailed, "nothing was changed, because "+fmt.Sprintf(format, args...))
}
