package management

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

// deploy serves PUT on a function. It creates a version and, by default, points "live"
// at it.
func (s *Functions) deploy(c *rest.Request, in wire.DeployRequest) error {
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	deploy.KeepFunction(c.Known(), &in.FunctionSpec, view.Function(rest.AppOf(c.R), state.FunctionName(c.R.PathValue("name"))))
	return s.createVersion(c, view, &in, 0)
}

// update serves PATCH on a function. It deploys the live version's code with other settings.
func (s *Functions) update(c *rest.Request, in wire.UpdateRequest) error {
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	f := view.Function(rest.AppOf(c.R), state.FunctionName(c.R.PathValue("name")))
	if f == nil {
		return state.ErrNoFunction
	}
	live := f.Alias(state.Live)
	next := wire.DeployRequest{KeepLive: in.KeepLive, NoCheck: in.NoCheck, FailOn: in.FailOn}
	version := f.Version(live.Version)
	env, err := s.Secrets.Env(c.R.Context(), version)
	if err != nil {
		return err
	}
	settings := version.Config
	if _, set := in.Settings["preload"]; set {
		settings = state.WithoutPreloadDefaults(settings)
	}
	merged, _ := json.Marshal(mergePatch(deploy.SettingsOf(settings, env), in.Settings)) // both came from JSON
	if err := c.Unmarshal(merged, &next.FunctionSpec); err != nil {
		return err
	}
	return s.createVersion(c, view, &next, live.Revision)
}

// inspect serves POST on a function's inspection. The instance gets no permissions, so that it changes nothing in the cluster.
func (s *Functions) inspect(c *rest.Request, in wire.InspectRequest) error {
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	app := rest.AppOf(c.R)
	in.Permissions = &[]string{}
	cfg, err := appconfig.ConfigOf(&in.FunctionSpec)
	if err := errors.Join(err, state.CheckEnv(in.Env)); err != nil {
		return rest.BadRequest(err.Error())
	}
	description, err := s.Deployer.Inspect(c.R.Context(), view, deploy.Request{
		Op: &clusterpb.Deploy{App: string(app), Name: c.R.PathValue("name"), Config: deploy.CompleteConfig(view, app, cfg), Staged: true},
		ID: c.ID, Env: in.Env, Caller: c.Caller, FailOn: in.FailOn,
	})
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.Inspection{Description: description})
}

// createVersion checks a version against view and commits it. An update passes liveRevision, and
// fails if "live" has moved in the meantime.
func (s *Functions) createVersion(c *rest.Request, view *state.View, in *wire.DeployRequest, liveRevision uint64) error {
	app := rest.AppOf(c.R)
	name := c.R.PathValue("name")
	if err := state.CheckEnv(in.Env); err != nil {
		return rest.BadRequest(err.Error())
	}
	cfg, err := appconfig.ConfigOf(&in.FunctionSpec)
	if err != nil {
		return rest.BadRequest(err.Error())
	}
	if timeout := s.Deployer.FunctionTimeout; timeout > 0 {
		cfg.TimeoutMs = uint64(timeout.Milliseconds())
	}
	cfg = deploy.CompleteConfig(view, app, cfg)
	deploy.ScreenVersion(view, app, name, cfg)
	if in.Flags != nil {
		if err := deploy.RecordFlags(cfg, *in.Flags); err != nil {
			return err
		}
	}
	var changes []wire.Change
	var warnings []string
	if f := view.Function(app, state.FunctionName(name)); f != nil {
		live := f.Alias(state.Live)
		movesLive := !in.KeepLive && !in.Staged
		if live.Other != 0 && movesLive {
			return rest.Error(http.StatusConflict, wire.CodeConflict,
				fmt.Sprintf("live is split between versions %d and %d; point it to one of them, or use --keep-live", live.Version, live.Other))
		}
		before := f.Version(live.Version)
		if liveRevision != 0 && cfg.GetCommand() == before.Config.GetCommand() { // an update must not change what the line does
			cfg.Pipefail = before.Config.GetPipefail()
		}
		if liveRevision != 0 { // nor what the same code may get and return, or the groups of what it submits
			cfg.InheritsGroup = cfg.InheritsGroup && before.Config.GetInheritsGroup()
			cfg.StrictResults = cfg.StrictResults && before.Config.GetStrictResults()
			cfg.ExactValues = cfg.ExactValues && before.Config.GetExactValues()
		}
		env, _ := s.Secrets.Env(c.R.Context(), before) // without it, every variable shows as new
		changes = deploy.ConfigChanges(before.Config, env, cfg, in.Env)
		if liveRevision != 0 {
			if err := deploy.CheckUpdate(cfg, in.Env, changes); err != nil {
				return err
			}
			deploy.RecordUpdate(cfg, before.Config, changes)
			warnings = deploy.ExecutionWarnings(before, changes) // a deploy has them in its plan
			warnings = append(warnings, deploy.UpdateWarnings(cfg, changes)...)
		}
	}
	out, err := s.Deployer.Deploy(c.R.Context(), view, deploy.Request{
		Op: &clusterpb.Deploy{App: string(app), Name: name, Config: cfg, KeepLive: in.KeepLive, Staged: in.Staged, ExpectedLiveRevision: liveRevision},
		ID: c.ID, Env: in.Env, Caller: c.Caller, FailOn: in.FailOn, NoCheck: in.NoCheck, Update: liveRevision != 0, Propose: c.Propose,
	})
	if err != nil {
		return err
	}
	// Respond from the proposal, because the local state may lag.
	out.App = string(app)
	out.Function = name
	out.Created = s.Clock.Now().UTC()
	out.Spec = appconfig.SpecOf(cfg)
	out.Tasks = appconfig.TaskViews(state.TasksOf(cfg))
	out.Changes = changes
	out.Warnings = append(out.Warnings, warnings...)
	return c.Reply(http.StatusCreated, out)
}

// mergePatch applies a JSON merge patch (RFC 7396).
func mergePatch(target any, patch map[string]any) map[string]any {
	out, ok := target.(map[string]any)
	if !ok {
		out = map[string]any{}
	}
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(out, name)
		case map[string]any:
			out[name] = mergePatch(out[name], value)
		default:
			out[name] = value
		}
	}
	return out
}
