package management

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

// deploy serves PUT on a function. It creates a version and, by default, points "live"
// at it.
func (s *Functions) deploy(c *rest.Request) error {
	var in wire.DeployRequest
	if err := c.Decode(&in); err != nil {
		return err
	}
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	return s.createVersion(c, view, &in, 0)
}

// update serves PATCH on a function. It deploys the live version's code with other settings.
func (s *Functions) update(c *rest.Request) error {
	var in wire.UpdateRequest
	if err := c.Decode(&in); err != nil {
		return err
	}
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	f := view.Function(rest.AppOf(c.R), state.FunctionName(c.R.PathValue("name")))
	if f == nil {
		return state.ErrNoFunction
	}
	live := f.Alias(state.Live)
	if live.Other != 0 && !in.KeepLive {
		return rest.Error(http.StatusConflict, wire.CodeConflict,
			fmt.Sprintf("live is split between versions %d and %d; point it to one of them, or use --keep-live", live.Version, live.Other))
	}
	next := wire.DeployRequest{KeepLive: in.KeepLive, NoCheck: in.NoCheck, FailOn: in.FailOn}
	version := f.Version(live.Version)
	env, err := s.Secrets.Env(c.R.Context(), version)
	if err != nil {
		return err
	}
	merged, _ := json.Marshal(mergePatch(settingsOf(version.Config, env), in.Settings)) // both came from JSON
	if err := jsonv2.Unmarshal(merged, &next.FunctionSpec, jsonv2.RejectUnknownMembers(true)); err != nil {
		return rest.BadRequest("invalid settings: " + err.Error())
	}
	return s.createVersion(c, view, &next, live.Revision)
}

// createVersion checks a version against view and commits it. Unless liveRevision is 0, it
// fails if "live" has moved in the meantime.
func (s *Functions) createVersion(c *rest.Request, view *state.View, in *wire.DeployRequest, liveRevision uint64) error {
	app, name := rest.AppOf(c.R), c.R.PathValue("name")
	cfg, err := appconfig.ConfigOf(&in.FunctionSpec)
	if err := cmp.Or(state.CheckEnv(in.Env), err); err != nil {
		return rest.BadRequest(err.Error())
	}
	cfg = view.WithNetworkRules(app, state.WithDefaults(cfg))
	out, err := s.Deployer.Deploy(c.R.Context(), view, deploy.Request{
		Op: &clusterpb.Deploy{App: string(app), Name: name, Config: cfg, KeepLive: in.KeepLive, Staged: in.Staged, ExpectedLiveRevision: liveRevision},
		ID: c.ID, Env: in.Env, Caller: c.Caller, FailOn: in.FailOn, NoCheck: in.NoCheck, Propose: c.Propose,
	})
	if err != nil {
		return err
	}
	// Respond from the proposal, because the local state may lag.
	out.App, out.Function, out.Created, out.Spec = string(app), name, s.Clock.Now().UTC(), appconfig.SpecOf(cfg)
	if before, err := view.Resolve(app, state.FunctionName(name), "", 1); err == nil {
		env, _ := s.Secrets.Env(c.R.Context(), before) // without it, every variable shows as new
		out.Changes = configChanges(before.Config, env, cfg, in.Env)
	}
	return c.Reply(http.StatusCreated, out)
}

// settingsOf returns a configuration as a JSON object, with the values of its variables.
func settingsOf(cfg *clusterpb.VersionConfig, env map[string]string) (settings map[string]any) {
	spec := appconfig.SpecOf(cfg)
	spec.Env = env
	text, _ := json.Marshal(spec) // it holds only strings and numbers
	_ = json.Unmarshal(text, &settings)
	return settings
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

// configChanges lists the settings in which two versions differ, without the values of variables.
func configChanges(before *clusterpb.VersionConfig, beforeEnv map[string]string, after *clusterpb.VersionConfig, afterEnv map[string]string) []wire.Change {
	from, to := settingTexts(settingsOf(before, beforeEnv)), settingTexts(settingsOf(after, afterEnv))
	for texts, cfg := range map[*map[string]string]*clusterpb.VersionConfig{&from: before, &to: after} {
		for _, a := range cfg.GetArtifacts() {
			(*texts)["image"] = a.GetImage().GetReference()
		}
	}
	all := diff(from, to)
	for i, c := range all {
		if strings.HasPrefix(c.Setting, "env.") {
			redact := map[bool]string{true: wire.Redacted}
			all[i].From, all[i].To = redact[c.From != ""], redact[c.To != ""]
		}
	}
	return all
}

// diff lists the texts that differ, by name.
func diff(from, to map[string]string) (all []wire.Change) {
	names := maps.Clone(from)
	maps.Copy(names, to)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if from[name] != to[name] {
			all = append(all, wire.Change{Setting: name, From: from[name], To: to[name]})
		}
	}
	return all
}

// shortHash stands in for a long text. It is empty if that is.
func shortHash(text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text)))
}

// settingTexts returns the settings under the names of their flags. The entries of a map
// are separate settings, such as env.TOKEN.
func settingTexts(settings map[string]any) map[string]string {
	texts := map[string]string{}
	add := func(name string, value any) {
		text, _ := jsonv2.Marshal(value, jsonv2.Deterministic(true)) // it came from JSON
		texts[name] = string(text)
	}
	for field, value := range settings {
		name := strings.ReplaceAll(field, "_", "-")
		number, _ := value.(float64)
		if entries, ok := value.(map[string]any); ok {
			for key, entry := range entries {
				add(name+"."+key, entry)
			}
		} else if name, ok := strings.CutSuffix(name, "-ms"); ok {
			texts[name] = setting.Millis(number).String()
		} else if name, ok := strings.CutSuffix(name, "-bytes"); ok {
			texts[name] = setting.Bytes(number).String()
		} else if name != "artifacts" {
			add(name, value)
		}
	}
	return texts
}
