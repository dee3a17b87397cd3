package appconfig

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// setAll gives every setting a valid value.
func setAll(t *testing.T, settings setting.List) {
	t.Helper()
	for _, s := range settings {
		text := map[string]string{"bool": "true", "int": "7", "number": "0.5", "duration": "7s", "size": "70MiB", "map": "a=b"}[s.Type()]
		if special := map[string]string{"health": "/up", "affinity": "header:X-Id", "base": "python3.13"}[s.Name]; special != "" {
			text = special
		} else if s.Choices != nil {
			text = s.Choices[len(s.Choices)-1]
		} else if text == "" {
			text = "a.example"
		}
		if err := s.Set(text); err != nil {
			t.Fatalf("%s: %v", s.Name, err)
		}
		if value := reflect.ValueOf(s.Get()); s.Check() != nil && value.CanUint() { // the sample is out of its range
			reflect.ValueOf(s.Value).Elem().SetUint(max(s.Min, s.Max))
		}
	}
}

// wantSet fails for each field of m that is not set, except the listed ones.
func wantSet(t *testing.T, m proto.Message, except ...protoreflect.Name) {
	t.Helper()
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); !m.ProtoReflect().Has(f) && !slices.Contains(except, f.Name()) {
			t.Errorf("no setting stores %s", f.FullName())
		}
	}
}

func TestEveryFunctionSettingIsStoredAndShown(t *testing.T) {
	t.Parallel()
	spec := wire.FunctionSpec{
		Provisioned: []wire.Provision{{Count: 2, From: "08:00", To: "18:00", Days: "mon-fri"}}, Permissions: &[]string{},
		SingleVersion: true, StateBucket: "b", Data: []string{"d"}, KeyedHandlers: []string{"k"}, KeylessHandlers: []string{"l"}, TemporaryDatabases: []string{"t.db"},
		Publish:   []string{"public/a.sql"},
		Artifacts: []wire.Artifact{{Digest: "sha256:ab", Image: &wire.Image{Reference: "a:1", Layers: []wire.Blob{{Digest: "sha256:cd", Size: 1}}}}},
	}
	setAll(t, Function(new(clusterpb.VersionConfig)).Bind(&spec))
	setAll(t, Task(new(clusterpb.Task)).Bind(&spec.TaskDefaults))
	spec.Tasks = map[string]wire.TaskSettings{"mail": spec.TaskDefaults}
	cfg, err := ConfigOf(&spec)
	if err != nil {
		t.Fatal(err)
	}
	wantSet(t, cfg.GetTaskOverrides()[0])
	wantSet(t, cfg, "declared_tasks", "env_names", "sealed_env", "inventory", "network_restricted", "affinity_cookie", "by_hand", "memory_is_default", "timeout_is_default", "pipefail", "strict_results", "inherits_group", "exact_values", "screened")
	cfg.EnvNames, spec.Env["a"] = []string{"a"}, wire.Redacted
	if diff := cmp.Diff(spec, SpecOf(cfg)); diff != "" {
		t.Errorf("sent (-) and shown (+) differ:\n%s", diff)
	}
}

func TestUpdateLeavesMemoryAndTimeoutUnset(t *testing.T) {
	t.Parallel()
	spec := SpecOf(state.WithDefaults(&clusterpb.VersionConfig{Runtime: "go"}))
	cfg, err := ConfigOf(&spec)
	if cfg = state.WithDefaults(cfg); err != nil || !cfg.GetMemoryIsDefault() || !cfg.GetTimeoutIsDefault() || cfg.GetMemoryBytes() != state.DefaultMemory {
		t.Errorf("got %v, %v", cfg, err)
	}
}

func TestEveryLimitIsStoredAndShown(t *testing.T) {
	t.Parallel()
	var sent, shown wire.Limits
	stored := new(clusterpb.Limits)
	setAll(t, Limits(new(clusterpb.Limits)).Bind(&sent))
	if err := Limits(stored).Read(setting.StructOf(&sent)); err != nil {
		t.Fatal(err)
	}
	wantSet(t, stored, "advisories", "network")
	Limits(stored).CopyTo(&shown)
	if diff := cmp.Diff(sent, shown); diff != "" {
		t.Errorf("sent (-) and shown (+) differ:\n%s", diff)
	}
}

func TestDeclaredDefaultsAndBoundsApplyToTheAPI(t *testing.T) {
	t.Parallel()
	cfg, err := ConfigOf(&wire.FunctionSpec{})
	if err != nil || cfg.GetRuntime() != "go" || cfg.GetMemoryBytes() != 0 || cfg.GetRate() != nil {
		t.Errorf("defaults: %v, %v", cfg, err)
	}
	_, err = ConfigOf(&wire.FunctionSpec{MemoryBytes: 1, Provisioned: []wire.Provision{{Count: 1, Zone: "Mars"}}})
	if err == nil || !strings.Contains(err.Error(), "memory_bytes: must be at least 16MiB") || !strings.Contains(err.Error(), "provisioned[0]: zone") {
		t.Errorf("invalid settings: %v", err)
	}
}
