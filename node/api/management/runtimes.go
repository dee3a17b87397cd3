package management

import (
	"context"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// RuntimeChecker tries a runtime before it is installed. Package deploy implements and documents it.
type RuntimeChecker interface {
	UnpackRuntime(context.Context, *state.View, *clusterpb.Runtime) (version string, warnings []string, err error)
	TryRuntime(context.Context, *state.View, *clusterpb.Runtime) (warnings []string, err error)
}

// Runtimes serves the managed runtimes. It is safe for concurrent use.
type Runtimes struct {
	Control rest.Control
	Code    Code
	Checker RuntimeChecker
	Clock   clock.Clock
}

// Routes returns the routes for managed runtimes.
func (s Runtimes) Routes() []rest.Route {
	const runtime = "/v1/runtimes/{runtime}"
	return []rest.Route{
		// Runtimes lists the managed runtimes.
		{Method: "GET", Path: "/v1/runtimes", Action: auth.Read, On: rest.OnVisible, Handle: s.list, Out: wire.List[wire.Runtime]{}, Params: "consistent"},
		// InstallRuntime installs or patches a managed runtime, once its interpreter and its functions have started.
		// Upload its layers to the app covey-runtimes first.
		{Method: "PUT", Path: runtime, Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.install), In: wire.InstallRequest{}, Out: wire.Runtime{}},
		// RollbackRuntime returns a managed runtime to its previous image, and forgets the current one.
		{Method: "POST", Path: runtime + "/rollback", Action: auth.Admin, On: rest.OnCluster, Handle: s.rollback, Out: wire.Runtime{}},
		// DeleteRuntime deletes a managed runtime that no version uses.
		{Method: "DELETE", Path: runtime, Action: auth.Admin, On: rest.OnCluster, Handle: s.delete},
	}
}

func (s Runtimes) list(c *rest.Request) error {
	view := c.View()
	all := []wire.Runtime{}
	for _, r := range view.Runtimes() {
		all = append(all, runtimeView(c, view, r))
	}
	return c.Reply(http.StatusOK, wire.List[wire.Runtime]{Items: all})
}

func (s Runtimes) install(c *rest.Request, in wire.InstallRequest) error {
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	old := view.Runtime(c.R.PathValue("runtime"))
	next := &clusterpb.Runtime{
		Name: c.R.PathValue("runtime"), Previous: old.GetCurrent(),
		Current: &clusterpb.RuntimeImage{Artifacts: appconfig.ArtifactsOf(in.Artifacts), InstalledUnixMs: s.Clock.Now().UnixMilli()},
	}
	// The same image again must cost neither the way back nor the runtime's true age.
	if old != nil && slices.Equal(state.CodeDigests(old.GetCurrent()), state.CodeDigests(next.GetCurrent())) {
		next.Previous = old.GetPrevious()
		next.Current.InstalledUnixMs = old.GetCurrent().GetInstalledUnixMs()
		in.NoCheck = true
	}
	if len(s.Code.Missing(c.R.Context(), state.CodeDigests(next.GetPrevious()))) > 0 { // it would stay lost
		next.Previous = nil
	}
	return s.replace(c, view, next, !in.NoCheck)
}

func (s Runtimes) rollback(c *rest.Request) error {
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	name := c.R.PathValue("runtime")
	previous := view.Runtime(name).GetPrevious()
	if previous == nil {
		return rest.NotFound("runtime " + name + " has no previous image; see `covey runtime list`, or install one with --from")
	}
	return s.replace(c, view, &clusterpb.Runtime{Name: name, Current: proto.CloneOf(previous)}, true)
}

// replace commits next once it has passed its checks, unless another installation has come first.
func (s Runtimes) replace(c *rest.Request, view *state.View, next *clusterpb.Runtime, tryFunctions bool) error {
	ctx := c.R.Context()
	cmd := state.Create(next)
	if old := view.Runtime(next.GetName()); old != nil {
		cmd = state.PutAt(next, old.GetRevision())
	}
	if _, _, err := view.Simulate(proto.CloneOf(cmd)); err != nil {
		return err
	}
	if absent := s.Code.Missing(ctx, state.CodeDigests(next.GetCurrent())); len(absent) > 0 {
		return rest.Error(http.StatusConflict, wire.CodeConflict, "no reachable node has the layer "+absent[0]+"; install the image again")
	}
	version, warnings, err := s.Checker.UnpackRuntime(ctx, view, next)
	if err != nil {
		return err
	}
	next.Current.Version = version
	if tryFunctions {
		more, err := s.Checker.TryRuntime(ctx, view, next)
		if err != nil {
			return err
		}
		warnings = append(warnings, more...)
	}
	if _, err := c.Propose(cmd); err != nil {
		return err
	}
	out := runtimeView(c, view, next)
	out.Warnings = warnings
	return c.Reply(http.StatusOK, out)
}

func (s Runtimes) delete(c *rest.Request) error {
	return c.Commit(state.Delete(&clusterpb.Runtime{Name: c.R.PathValue("runtime")}))
}

func runtimeView(c *rest.Request, view *state.View, r *clusterpb.Runtime) wire.Runtime {
	imageView := func(image *clusterpb.RuntimeImage) wire.RuntimeImage {
		installed := time.UnixMilli(image.GetInstalledUnixMs()).UTC()
		return wire.RuntimeImage{Version: image.GetVersion(), Installed: installed, Artifacts: appconfig.ArtifactViews(image.GetArtifacts())}
	}
	out := wire.Runtime{Name: r.GetName(), Current: imageView(r.GetCurrent()), Users: []string{}}
	if r.GetPrevious() != nil {
		out.Previous = new(imageView(r.GetPrevious()))
	}
	for _, ver := range view.RuntimeUsers(r.GetName()) {
		if view.Aliased(ver.Key) && c.Caller.Sees(ver.Key.App) {
			out.Users = append(out.Users, ver.Key.FunctionKey().String())
		}
	}
	out.Users = slices.Compact(out.Users)
	return out
}
