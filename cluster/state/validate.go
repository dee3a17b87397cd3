package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// Limits on commands and on the size of the state.
const (
	// KeepVersions is how many versions of a function are retained without an alias.
	KeepVersions = 20

	// The length of a DNS label.
	maxName  = 63
	maxAlias = 128
	maxID    = 64
	maxText  = 1024
	// Eight times Lambda's limit, and far below exec's.
	maxEnvBytes  = 32 << 10
	maxLabels    = 64
	maxArtifacts = 16
	maxAliases   = 64
	// These limit the state to a few hundred megabytes.
	maxApps      = 10_000
	maxFunctions = 50_000
	maxMembers   = 20_000
	maxTokens    = 10_000
)

// Defaults that WithDefaults fills in.
const (
	DefaultMemory     = 256 << 20
	DefaultTimeout    = 30 * time.Second
	DefaultWebTimeout = 5 * time.Minute // as on Cloud Run
	DefaultJobTimeout = time.Hour
	DefaultQueue      = 10_000 // limits on time and bytes usually apply first
)

// DefaultMapTimeout replaces a shorter default for the call of a map. It is the longest that an owner may set without a job.
const DefaultMapTimeout = 15 * time.Minute

// MapTimeout returns DefaultMapTimeout, or the app's limit if that is lower. app may be nil.
func MapTimeout(app *App) time.Duration {
	if app != nil && app.Limits.GetTimeoutMs() > 0 {
		return min(DefaultMapTimeout, time.Duration(app.Limits.GetTimeoutMs())*time.Millisecond)
	}
	return DefaultMapTimeout
}

// DefaultStopTimeout is Docker's. It applies to versions that set none.
const DefaultStopTimeout = 10 * time.Second

// DefaultStartTimeout returns how long a runtime's instances may take to start.
func DefaultStartTimeout(runtime string) time.Duration {
	if runtimeinfo.Of(runtime).SlowStart {
		return 30 * time.Second
	}
	return 10 * time.Second
}

// SharedConcurrency is the default for programs that are concurrent by nature. It is just below the
// number of calls that one connection of the data plane carries.
const SharedConcurrency = 1000

// DefaultConcurrency returns a runtime's calls per instance. Zero means SharedConcurrency,
// unless the instance asks for one call at a time; see [runtimeinfo.InstanceDecides].
func DefaultConcurrency(runtime string) uint32 {
	traits := runtimeinfo.Of(runtime)
	switch {
	case traits.Sharing == runtimeinfo.Unshared:
		return 1
	case traits.WebServer:
		return 4000 // each has a connection of its own
	}
	return 0
}

// WithDefaults returns a copy of cfg with defaults filled in. The proposer of a Deploy
// must call it, because the leader refuses unset fields.
func WithDefaults(cfg *clusterpb.VersionConfig) *clusterpb.VersionConfig {
	c := proto.CloneOf(cfg)
	if c == nil {
		c = new(clusterpb.VersionConfig)
	}
	c.MemoryIsDefault = c.MemoryIsDefault || c.MemoryBytes == 0
	c.TimeoutIsDefault = c.TimeoutIsDefault || c.TimeoutMs == 0
	runtime := runtimeinfo.Of(c.Runtime)
	c.Pipefail = runtime.Native && runtime.Stdio && strings.Contains(c.Command, "|")
	c.StrictResults = runtime.StrictResults
	c.ExactValues = runtime.ExactValues
	if Preloads(c) {
		c.MemoryBytes = orDefault(c.MemoryBytes, PreloadMemory)
		c.Concurrency = orDefault(c.Concurrency, PreloadConcurrency)
	}
	c.MemoryBytes = orDefault(c.MemoryBytes, DefaultMemory)
	if c.Job {
		c.TimeoutMs = orDefault(c.TimeoutMs, uint64(DefaultJobTimeout.Milliseconds()))
		c.Concurrency = orDefault(c.Concurrency, 1)
	}
	if c.Durable {
		c.DurableTimeoutMs = orDefault(c.DurableTimeoutMs, uint64(DefaultDurableTimeout.Milliseconds()))
		c.DurableRetentionMs = orDefault(c.DurableRetentionMs, uint64(DefaultDurableRetention.Milliseconds()))
	}
	if runtimeinfo.Of(c.Runtime).WebServer {
		c.TimeoutMs = orDefault(c.TimeoutMs, uint64(DefaultWebTimeout.Milliseconds()))
	}
	c.TimeoutMs = orDefault(c.TimeoutMs, uint64(DefaultTimeout.Milliseconds()))
	c.Concurrency = orDefault(c.Concurrency, DefaultConcurrency(c.Runtime))
	c.StartTimeoutMs = orDefault(c.StartTimeoutMs, uint64(DefaultStartTimeout(c.Runtime).Milliseconds()))
	if c.MaxQueued == nil {
		c.MaxQueued = proto.Uint32(DefaultQueue)
	}
	return c
}

func orDefault[T comparable](v, def T) T {
	var zero T
	if v == zero {
		return def
	}
	return v
}

// validate reports the problems with the syntax and the combination of a version's settings.
// Package node/appconfig declares their ranges.
func validate(cfg *clusterpb.VersionConfig) error {
	p := new(problems)
	p.check(isWord(cfg.GetRuntime(), maxName), "runtime %q is not a valid runtime name", cfg.GetRuntime())
	p.program(cfg)
	p.check(min(cfg.GetMemoryBytes(), cfg.GetTimeoutMs(), cfg.GetStartTimeoutMs()) > 0, "memory, timeout or startTimeout is missing")
	p.job(cfg)
	p.preload(cfg)
	p.durable(cfg)
	p.tasks(cfg)
	p.text("health with healthHost", cfg.GetHealth()+cfg.GetHealthHost())
	p.check(runtimeinfo.Of(cfg.GetRuntime()).WebServer || cfg.GetHealth()+cfg.GetAffinityHeader() == "" && !cfg.GetAffinityCookie(),
		"health, and affinity by cookie or header, need the runtime http")
	p.check(cfg.GetConcurrency() > 0 || DefaultConcurrency(cfg.GetRuntime()) == 0, "concurrency is 0, but this runtime needs at least 1")
	p.check(cfg.MaxQueued != nil, "max_queued is missing")
	p.check(cfg.GetMaxInstances() == 0 || cfg.GetMinInstances() <= cfg.GetMaxInstances(),
		"minInstances is %d, more than maxInstances, which is %d", cfg.GetMinInstances(), cfg.GetMaxInstances())
	p.guarantees(cfg)
	p.nodeLabels("node_selector", cfg.GetNodeSelector())
	p.network("network", cfg.GetNetwork())
	p.add(permission.List(cfg.GetPermissions().GetRules()).Validate())
	p.variables(cfg)
	p.labels(cfg.GetLabels())
	p.translated(cfg)
	p.artifacts(cfg.GetArtifacts())
	p.images(cfg)
	p.base(cfg)
	return p.err()
}

// CheckEntryPoint returns an error if a function sets the one of handler and command that its runtime does not use.
func CheckEntryPoint(runtime, handler, command string) error {
	runsCommand := runtimeinfo.Of(runtime).Command
	switch {
	case runsCommand && handler != "":
		return fmt.Errorf("the runtime %s runs a program; set command instead of handler", runtime)
	case !runsCommand && command != "":
		return fmt.Errorf("the runtime %s has no command; set handler instead, or choose the runtime http or exec", clip(runtime))
	}
	return nil
}

// program validates what a version runs.
func (p *problems) program(cfg *clusterpb.VersionConfig) {
	runtime := cfg.GetRuntime()
	p.add(CheckEntryPoint(runtime, cfg.GetHandler(), cfg.GetCommand()))
	if cfg.GetInitRun() || cfg.GetStreamOutput() || cfg.GetOutputType() != "" {
		fitting := runtimeinfo.Suggest(func(t runtimeinfo.Traits) bool { return t.Stdio })
		p.check(runtimeinfo.Of(runtime).Stdio, "initRun, streamOutput and outputType need the runtime %s", runtimeinfo.Either(fitting))
	}
	if artifacts := cfg.GetArtifacts(); cfg.GetEntrypoint() != "" && len(artifacts) > 0 {
		p.check(artifacts[0].GetImage() != nil, "entrypoint applies only to an image; set command instead")
	}
}

// job validates the settings of a job.
func (p *problems) job(cfg *clusterpb.VersionConfig) {
	if cfg.GetJob() {
		p.check(cfg.GetConcurrency() == 1, "concurrency is %d, but each job has an instance to itself; set it to 1", cfg.GetConcurrency())
		p.check(!runtimeinfo.Of(cfg.GetRuntime()).WebServer, "a web server cannot be a job; for a program that runs to completion, set runtime: exec")
	}
}

// problems collects validation errors.
type problems struct{ errs []error }

func (p *problems) err() error { return errors.Join(p.errs...) }

// check records an error unless ok is true.
func (p *problems) check(ok bool, format string, args ...any) {
	if !ok {
		p.errs = append(p.errs, fmt.Errorf(format, args...))
	}
}

// text limits the size of free text, which every replica keeps in memory.
func (p *problems) text(field, s string) {
	p.check(len(s) <= maxText, "%s has %d bytes, at most %d are allowed", field, len(s), maxText)
}

// between checks that n is within an inclusive range.
func between[T uint32 | uint64](p *problems, field string, n, lo, hi T) {
	p.check(n >= lo && n <= hi, "%s is %d, must be between %d and %d", field, n, lo, hi)
}

// CheckEnv validates environment variables before they are sealed. Its messages never include
// values, and do not depend on map order.
func CheckEnv(env map[string]string) error {
	p := new(problems)
	size := 0
	bad := ""
	reserved := ""
	for k, v := range env {
		size += len(k) + len(v)
		switch {
		case !isEnvName(strings.NewReplacer(".", "_", "-", "_").Replace(k)) || strings.IndexAny(k, ".-") == 0 || strings.ContainsRune(v, 0):
			bad = max(bad, k)
		case strings.HasPrefix(k, "COVEY_"):
			reserved = max(reserved, k)
		}
	}
	_, empty := env[""]
	p.check(bad == "" && !empty, "env: %q is not a valid environment variable", bad)
	p.check(reserved == "", "env: %q: names that begin with COVEY_ are reserved", reserved)
	p.check(size <= maxEnvBytes, "env has %d bytes, at most %d are allowed", size, maxEnvBytes)
	return p.err()
}

// labels limits the number and size of user labels, but not their content.
func (p *problems) labels(labels map[string]string) {
	p.check(len(labels) <= maxLabels, "labels: %d, at most %d are allowed", len(labels), maxLabels)
	size := 0
	for k, v := range labels {
		size += len(k) + len(v)
	}
	p.check(size <= maxEnvBytes, "labels have %d bytes, at most %d are allowed", size, maxEnvBytes)
}

// translated validates what the translator of another platform's project has set.
func (p *problems) translated(cfg *clusterpb.VersionConfig) {
	p.check(!cfg.GetSingleVersion() || runtimeinfo.Of(cfg.GetRuntime()).HoldsLeases,
		"single_version needs a runtime whose instances hand their data over, and %s is none", clip(cfg.GetRuntime()))
	p.text("state_bucket", cfg.GetStateBucket())
	size := proto.Size(&clusterpb.VersionConfig{Data: cfg.GetData(), KeyedHandlers: cfg.GetKeyedHandlers(), KeylessHandlers: cfg.GetKeylessHandlers()})
	p.check(size <= maxEnvBytes, "the names of data and handlers have %d bytes, at most %d are allowed", size, maxEnvBytes)
	size = proto.Size(&clusterpb.VersionConfig{TemporaryDatabases: cfg.GetTemporaryDatabases()})
	p.check(size <= maxEnvBytes, "the names of temporary databases have %d bytes, at most %d are allowed", size, maxEnvBytes)
	size = proto.Size(&clusterpb.VersionConfig{Publish: cfg.GetPublish()})
	p.check(size <= maxEnvBytes, "the patterns in publish have %d bytes, at most %d are allowed", size, maxEnvBytes)
}

// artifacts validates a version's artifacts. Each platform may have only one.
func (p *problems) artifacts(list []*clusterpb.Artifact) {
	p.check(len(list) > 0 && len(list) <= maxArtifacts, "artifacts: got %d, must be between 1 and %d", len(list), maxArtifacts)
	seen := make(map[[2]string]bool, len(list))
	for i, a := range list {
		machine := [2]string{a.GetOs(), a.GetArch()}
		p.check(!seen[machine], "artifacts[%d]: duplicate artifact for %s/%s", i, a.GetOs(), a.GetArch())
		seen[machine] = true
		p.check(isDigest(a.GetDigest()), "artifacts[%d]: digest %q is not a sha256 in hexadecimal", i, a.GetDigest())
		validOS := a.GetOs() == "" || isWord(a.GetOs(), maxName)
		validArch := a.GetArch() == "" || isWord(a.GetArch(), maxName)
		p.check(validOS && validArch,
			"artifacts[%d]: %q/%q is not a valid platform", i, a.GetOs(), a.GetArch())
	}
}

// invalid returns the refusal for a malformed command.
func invalid(format string, args ...any) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_INVALID, format, args...)
}

// add records err unless it is nil.
func (p *problems) add(err error) {
	if err != nil {
		p.errs = append(p.errs, err)
	}
}

const (
	maxProvisions = 32
	minutesOfDay  = 24 * 60
	everyDay      = 1<<7 - 1
)

// guarantees validates provisioned instances and the rate limit.
func (p *problems) guarantees(cfg *clusterpb.VersionConfig) {
	p.check(len(cfg.GetProvisioned()) <= maxProvisions,
		"provisioned: %d, at most %d are allowed", len(cfg.GetProvisioned()), maxProvisions)
	for _, w := range cfg.GetProvisioned() {
		p.provision(w, cfg.GetMaxInstances())
	}
	if r := cfg.GetRate(); r != nil {
		p.check(r.GetPerSecond() > 0, "burst needs a rate")
	}
}

// provision validates a window. The proposer looks up the time zone, because the
// available zones vary between machines.
func (p *problems) provision(w *clusterpb.Provision, limit uint32) {
	p.check(w.GetCount() > 0, "provisioned.count is 0, must be at least 1")
	p.check(limit == 0 || w.GetCount() <= limit, "provisioned.count is %d, more than maxInstances, which is %d", w.GetCount(), limit)
	between(p, "provisioned.from_minute", w.GetFromMinute(), 0, minutesOfDay-1)
	between(p, "provisioned.to_minute", w.GetToMinute(), 0, minutesOfDay)
	between(p, "provisioned.days", w.GetDays(), 0, everyDay)
	p.check(isZone(w.GetZone()), "provisioned.zone %q is not a time zone", clip(w.GetZone()))
}

// isZone reports whether zone is syntactically a time zone name.
func isZone(zone string) bool {
	if len(zone) > maxName {
		return false
	}
	for _, r := range zone {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '/', r == '_', r == '-', r == '+':
		default:
			return false
		}
	}
	return true
}

// MaxProvisioned returns the peak number of instances that a version keeps warm.
func MaxProvisioned(cfg *clusterpb.VersionConfig) int {
	hi := cfg.GetMinInstances()
	for _, w := range cfg.GetProvisioned() {
		hi = max(hi, w.GetCount())
	}
	return int(hi)
}

// MaxNodeLabels limits the labels on a node and in a node selector.
const MaxNodeLabels = 32

// nodeLabels validates node labels. Its messages must not depend on map order.
func (p *problems) nodeLabels(field string, labels map[string]string) {
	p.check(len(labels) <= MaxNodeLabels, "%s: %d labels, at most %d are allowed", field, len(labels), MaxNodeLabels)
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if err := CheckNodeLabel(name, labels[name]); err != nil {
			p.check(false, "%s: %w", field, err)
			return // report only the first
		}
	}
}

// CheckNodeLabel validates a node label. The value may be empty.
func CheckNodeLabel(name, value string) error {
	if name == "" || !isLabelText(name) {
		return fmt.Errorf("label %q: want 1 to %d letters, digits, '-', '_', '.' or '/'", clip(name), maxName)
	}
	if !isLabelText(value) {
		return fmt.Errorf("label %s has the value %q: want at most %d letters, digits, '-', '_', '.' or '/'", name, clip(value), maxName)
	}
	return nil
}

func isLabelText(s string) bool {
	if len(s) > maxName {
		return false
	}
	for i := range len(s) {
		if !isWordByte(s[i]) && s[i] != '.' && s[i] != '/' {
			return false
		}
	}
	return true
}
