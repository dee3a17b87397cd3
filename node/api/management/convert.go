package management

import (
	"maps"
	"slices"
	"strconv"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/advisory"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file converts between the API's types and those in the Raft log. They are
// separate because the log's format must stay stable while the API evolves.

// configOf converts a specification to its stored form. It applies no defaults:
// state.WithDefaults does that once, before the proposal. The caller seals the variables.
func configOf(spec *wire.FunctionSpec) *clusterpb.VersionConfig {
	cfg := &clusterpb.VersionConfig{
		Runtime: spec.Runtime, Handler: spec.Handler, MemoryBytes: spec.MemoryBytes, TimeoutMs: spec.TimeoutMS, Job: spec.Job,
		StartTimeoutMs: spec.StartTimeoutMS, Concurrency: spec.Concurrency, MaxQueued: spec.MaxQueued, Min: spec.Min, Max: spec.Max,
		IdleTtlMs: spec.IdleTTLMS, Secrets: spec.Secrets, SecretFiles: spec.SecretFiles, Idempotent: spec.Idempotent, MinSandbox: spec.MinSandbox, Network: spec.Network,
		NodeSelector: spec.NodeSelector, Affinity: spec.Affinity, Labels: spec.Labels, Description: spec.Description, Reserved: spec.Reserved,
	}
	if cfg.GetRuntime() == "" {
		cfg.Runtime = "go"
	}
	if spec.Permissions != nil {
		cfg.Permissions = &clusterpb.Permissions{Rules: *spec.Permissions}
	}
	for _, p := range spec.Provisioned {
		cfg.Provisioned = append(cfg.Provisioned, provisionOf(p))
	}
	if r := spec.Rate; r != nil {
		cfg.Rate = &clusterpb.Rate{PerSecond: r.PerSecond, Burst: r.Burst}
	}
	for _, a := range spec.Artifacts {
		cfg.Artifacts = append(cfg.Artifacts, &clusterpb.Artifact{Os: a.OS, Arch: a.Arch, Digest: a.Digest, Size: a.Size, Image: imageOf(a.Image)})
	}
	return cfg
}

// specOf converts a configuration to its API form, omitting the values of environment
// variables.
func specOf(cfg *clusterpb.VersionConfig) wire.FunctionSpec {
	spec := wire.FunctionSpec{
		Runtime: cfg.GetRuntime(), Handler: cfg.GetHandler(), MemoryBytes: cfg.GetMemoryBytes(), TimeoutMS: cfg.GetTimeoutMs(), Job: cfg.GetJob(),
		StartTimeoutMS: cfg.GetStartTimeoutMs(), Concurrency: cfg.GetConcurrency(), Min: cfg.GetMin(), Max: cfg.GetMax(),
		IdleTTLMS: cfg.GetIdleTtlMs(), Idempotent: cfg.GetIdempotent(), MinSandbox: cfg.GetMinSandbox(), Network: slices.Clone(cfg.GetNetwork()),
		NodeSelector: maps.Clone(cfg.GetNodeSelector()), Affinity: cfg.GetAffinity(), Labels: maps.Clone(cfg.GetLabels()),
		Description: cfg.GetDescription(), Artifacts: []wire.Artifact{}, Reserved: cfg.GetReserved(),
		Secrets: slices.Clone(cfg.GetSecrets()), SecretFiles: slices.Clone(cfg.GetSecretFiles()),
	}
	if p := cfg.GetPermissions(); p != nil {
		spec.Permissions = new(append([]string{}, p.GetRules()...))
	}
	queue := cfg.GetMaxQueued()
	spec.MaxQueued = &queue
	if env := cfg.GetEnvNames(); len(env) > 0 {
		spec.Env = make(map[string]string, len(env))
		for _, name := range env {
			spec.Env[name] = wire.Redacted
		}
	}
	for _, p := range cfg.GetProvisioned() {
		spec.Provisioned = append(spec.Provisioned, provisionView(p))
	}
	if r := cfg.GetRate(); r != nil {
		spec.Rate = &wire.Rate{PerSecond: r.GetPerSecond(), Burst: r.GetBurst()}
	}
	for _, a := range cfg.GetArtifacts() {
		spec.Artifacts = append(spec.Artifacts, wire.Artifact{OS: a.GetOs(), Arch: a.GetArch(), Digest: a.GetDigest(), Size: a.GetSize(), Image: imageView(a.GetImage())})
	}
	return spec
}

func imageOf(image *wire.Image) *clusterpb.Image {
	if image == nil {
		return nil
	}
	out := &clusterpb.Image{Reference: image.Reference}
	for _, l := range image.Layers {
		out.Layers = append(out.Layers, &clusterpb.Layer{Digest: l.Digest, Size: l.Size})
	}
	return out
}

func imageView(image *clusterpb.Image) *wire.Image {
	if image == nil {
		return nil
	}
	out := &wire.Image{Reference: image.GetReference()}
	for _, l := range image.GetLayers() {
		out.Layers = append(out.Layers, wire.Layer{Digest: l.GetDigest(), Size: l.GetSize()})
	}
	return out
}

// provisionOf is the inverse of provisionView. Its input must have passed
// checkProvisions.
func provisionOf(p wire.Provision) *clusterpb.Provision {
	days, _ := wire.DaySet(p.Days)
	out := &clusterpb.Provision{Count: p.Count, Days: days, Zone: p.Zone}
	if p.From != "" {
		out.FromMinute, _ = wire.MinutesOfDay(p.From)
		out.ToMinute, _ = wire.MinutesOfDay(p.To)
	}
	return out
}

func provisionView(p *clusterpb.Provision) wire.Provision {
	out := wire.Provision{Count: p.GetCount(), Days: wire.DayNames(p.GetDays()), Zone: p.GetZone()}
	if p.GetFromMinute() != p.GetToMinute() {
		out.From, out.To = wire.TimeOfDay(p.GetFromMinute()), wire.TimeOfDay(p.GetToMinute())
	}
	return out
}

// checkProvisions validates the provisioning windows. The state machine cannot do that,
// because the available time zones differ between machines.
func checkProvisions(spec *wire.FunctionSpec) error {
	for i, p := range spec.Provisioned {
		if err := p.Check(); err != nil {
			return rest.BadRequest("provisioned[" + strconv.Itoa(i) + "]: " + err.Error())
		}
	}
	return nil
}

// versionOf returns a version with the aliases that point to it.
func versionOf(f *state.Function, v *state.Version) wire.Version {
	out := wire.Version{
		App: string(v.Key.App), Function: string(v.Key.Function), Number: uint64(v.Key.Number),
		Created: v.Created, Spec: specOf(v.Config),
	}
	for _, a := range f.Aliases {
		if a.Version == v.Key.Number || a.Other == v.Key.Number {
			out.Aliases = append(out.Aliases, string(a.Name))
		}
	}
	return out
}

// aliasOf converts an alias to its API form.
func aliasOf(a *state.Alias) wire.Alias {
	return wire.Alias{
		Name: string(a.Name), Version: uint64(a.Version), Other: uint64(a.Other), OtherWeight: a.OtherWeight,
		Description: a.Description, Revision: a.Revision, Updated: a.Updated,
	}
}

// functionOf returns a function's list entry. It omits the configuration to keep long
// lists small.
func functionOf(f *state.Function) wire.Function {
	out := wire.Function{
		App: string(f.App), Name: string(f.Name), Latest: uint64(f.Newest().Key.Number),
		Versions: len(f.Versions), Updated: f.Updated, Aliases: []wire.Alias{},
	}
	for _, a := range f.Aliases {
		if a.Name == state.Live {
			out.Live = uint64(a.Version)
		}
		out.Aliases = append(out.Aliases, aliasOf(a))
	}
	return out
}

// sharesOf returns the per-node quotas of a function's reserved concurrency.
func sharesOf(view *state.View, f *state.Function) []wire.Quota {
	r := view.Reservation(f.Key())
	if r == nil {
		return nil
	}
	shares := make([]wire.Quota, 0, len(r.Places))
	for _, p := range r.Places {
		s := wire.Quota{Node: string(p.Node), Quota: p.Share, Releasing: p.Releasing}
		if m := view.Member(p.Node); m != nil {
			s.Name = m.Name
		}
		shares = append(shares, s)
	}
	return shares
}

// appView returns an app with its limits.
func appView(a *state.App) wire.App {
	l := a.Limits
	return wire.App{
		Name: string(a.Name), Functions: a.Functions, Created: a.Created, Revision: a.Revision(),
		Limits: wire.Limits{
			Advisories: advisory.PolicyOf(l.GetAdvisories()), Functions: l.GetFunctions(), MemoryBytes: l.GetMemoryBytes(), TimeoutMS: l.GetTimeoutMs(),
			InvocationsPerSecond: l.GetInvocationsPerSecond(), Burst: l.GetBurst(),
			Concurrency: l.GetConcurrency(), BodyBytes: l.GetBodyBytes(), StorageBytes: l.GetStorageBytes(),
			Network: networkRulesView(l.GetNetwork()), RequirePermissions: l.GetRequirePermissions(),
			BudgetCalls: l.GetBudgetCalls(), BudgetGBSeconds: l.GetBudgetGbSeconds(), BudgetStop: l.GetBudgetStop(),
		},
	}
}

// networkRulesOf returns nil for no rules, so that they do not keep an empty app alive.
func networkRulesOf(r wire.NetworkRules) *clusterpb.NetworkRules {
	if len(r.Default)+len(r.Max)+len(r.Private) == 0 {
		return nil
	}
	return &clusterpb.NetworkRules{Default: r.Default, Ceiling: r.Max, Private: r.Private}
}

func networkRulesView(r *clusterpb.NetworkRules) wire.NetworkRules {
	return wire.NetworkRules{Default: r.GetDefault(), Max: r.GetCeiling(), Private: r.GetPrivate()}
}
