package appconfig

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// ConfigOf validates a specification and converts it to its stored form, with the declared
// defaults. The caller applies state.WithDefaults and seals the variables.
func ConfigOf(spec *wire.FunctionSpec) (*clusterpb.VersionConfig, error) {
	cfg := &clusterpb.VersionConfig{
		Rate: new(clusterpb.Rate), SingleVersion: spec.SingleVersion, StateBucket: spec.StateBucket, Data: spec.Data,
		KeyedHandlers: spec.KeyedHandlers, KeylessHandlers: spec.KeylessHandlers, TemporaryDatabases: spec.TemporaryDatabases, Publish: spec.Publish,
	}
	settings := Function(cfg)
	err := settings.Read(setting.StructOf(spec))
	settings.SetDefaults()
	cfg.Runtime = cmp.Or(cfg.Runtime, runtimeinfo.Go)
	if spec.Rate == 0 && spec.Burst == 0 {
		cfg.Rate = nil
	}
	if spec.Permissions != nil {
		cfg.Permissions = &clusterpb.Permissions{Rules: *spec.Permissions}
	}
	for i, p := range spec.Provisioned {
		// The state machine cannot check this, because the available time zones differ between machines.
		if invalid := p.Check(); invalid != nil {
			err = errors.Join(err, fmt.Errorf("provisioned[%d]: %w", i, invalid))
		}
		cfg.Provisioned = append(cfg.Provisioned, provisionOf(p))
	}
	cfg.Artifacts = ArtifactsOf(spec.Artifacts)
	return cfg, errors.Join(err, readTasks(spec, cfg), checkOtherRanges(cfg))
}

// ArtifactsOf converts artifacts to their stored form.
func ArtifactsOf(artifacts []wire.Artifact) (all []*clusterpb.Artifact) {
	for _, a := range artifacts {
		out := &clusterpb.Artifact{Os: a.OS, Arch: a.Arch, Interpreter: a.Interpreter, Digest: a.Digest, Size: a.Size, Image: imageOf(a.Image)}
		out.Parts = blobsOf(a.Parts)
		all = append(all, out)
	}
	return all
}

// SpecOf converts a configuration to its API form, without the values of environment
// variables. The result shares its lists and maps with cfg.
func SpecOf(cfg *clusterpb.VersionConfig) wire.FunctionSpec {
	spec := wire.FunctionSpec{
		Artifacts: ArtifactViews(cfg.GetArtifacts()), SingleVersion: cfg.GetSingleVersion(), StateBucket: cfg.GetStateBucket(), Data: cfg.GetData(),
		KeyedHandlers: cfg.GetKeyedHandlers(), KeylessHandlers: cfg.GetKeylessHandlers(), TemporaryDatabases: cfg.GetTemporaryDatabases(), Publish: cfg.GetPublish(),
	}
	Function(cfg).CopyTo(&spec)
	spec.TaskDefaults = TaskSettings(cfg.GetTaskDefaults())
	spec.Tasks = TaskViews(cfg.GetTaskOverrides())
	// These two behave differently once they are set, so an update must not set them.
	if cfg.GetMemoryIsDefault() {
		spec.MemoryBytes = 0
	}
	if cfg.GetTimeoutIsDefault() {
		spec.TimeoutMS = 0
	}
	if p := cfg.GetPermissions(); p != nil {
		spec.Permissions = new(append([]string{}, p.GetRules()...))
	}
	if env := cfg.GetEnvNames(); len(env) > 0 {
		spec.Env = make(map[string]string, len(env))
		for _, name := range env {
			spec.Env[name] = wire.Redacted
		}
	}
	for _, p := range cfg.GetProvisioned() {
		spec.Provisioned = append(spec.Provisioned, provisionView(p))
	}
	return spec
}

// ArtifactViews is the inverse of ArtifactsOf. The result is never nil.
func ArtifactViews(artifacts []*clusterpb.Artifact) []wire.Artifact {
	all := []wire.Artifact{}
	for _, a := range artifacts {
		out := wire.Artifact{OS: a.GetOs(), Arch: a.GetArch(), Interpreter: a.GetInterpreter(), Digest: a.GetDigest(), Size: a.GetSize(), Image: imageView(a.GetImage())}
		out.Parts = blobViews(a.GetParts())
		all = append(all, out)
	}
	return all
}

func imageOf(image *wire.Image) *clusterpb.Image {
	if image == nil {
		return nil
	}
	return &clusterpb.Image{Reference: image.Reference, Layers: blobsOf(image.Layers)}
}

func imageView(image *clusterpb.Image) *wire.Image {
	if image == nil {
		return nil
	}
	return &wire.Image{Reference: image.GetReference(), Layers: blobViews(image.GetLayers())}
}

func blobsOf(blobs []wire.Blob) (all []*clusterpb.Blob) {
	for _, b := range blobs {
		all = append(all, &clusterpb.Blob{Digest: b.Digest, Size: b.Size})
	}
	return all
}

func blobViews(blobs []*clusterpb.Blob) (all []wire.Blob) {
	for _, b := range blobs {
		all = append(all, wire.Blob{Digest: b.GetDigest(), Size: b.GetSize()})
	}
	return all
}

// provisionOf is the inverse of provisionView. It ignores invalid fields.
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
		out.From = wire.TimeOfDay(p.GetFromMinute())
		out.To = wire.TimeOfDay(p.GetToMinute())
	}
	return out
}
