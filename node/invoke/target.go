package invoke

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	"github.com/covey-dev/covey/scheduler/assign"
)

// target caches the data derived from one version in one view, so that a warm call
// needs only a lookup.
type target struct {
	version        *state.Version
	name           string // of the version, "app/name:3"
	assignment     *state.Assignment
	timeout        time.Duration
	watchedTimeout time.Duration // see executor.Spec
	start          time.Duration // estimated, or 0
	idempotent     bool
	// rate is the rate limit, usually nil, and rated the task or function that has set it.
	rate  *clusterpb.Rate
	rated state.FunctionKey
	// spec configures the version on this node. It is nil if the version may not run
	// here.
	spec *executor.Spec
	// cpus is this node's CPU count.
	cpus int
	// callShare is this node's share of the function's concurrency limit, if it has
	// any.
	callShare int
	// counts holds the version's traffic counters, and taskCounts those of its task, if it has one.
	counts, taskCounts *counters
}

// table holds the targets of one view.
type table struct {
	view    *state.View
	targets sync.Map // *state.Version → *target
	// specs has those that the targets of tasks share, because a pool takes another pointer for a change.
	specs sync.Map // executor.Key → *executor.Spec
}

// tables caches the table of the latest view. It is safe for concurrent use.
type tables struct {
	self    state.NodeID
	traffic *Traffic
	current atomic.Pointer[table]
}

// find returns the target for a version in the given view.
func (ts *tables) find(view *state.View, ver *state.Version) *target {
	t := ts.current.Load()
	if t == nil || t.view != view {
		t = &table{view: view}
		ts.current.Store(t) // a lost race costs one more table
	}
	if found, ok := t.targets.Load(ver); ok {
		return found.(*target)
	}
	made := newTarget(view, ts.self, ver)
	made.counts = ts.traffic.of(ver.Key)
	if ver.Task != nil {
		made.taskCounts = ts.traffic.ofTask(ver.Key, ver.Name())
		spec, _ := t.specs.LoadOrStore(PoolOf(ver), made.spec)
		made.spec = spec.(*executor.Spec)
	}
	found, _ := t.targets.LoadOrStore(ver, made)
	return found.(*target)
}

func newTarget(view *state.View, self state.NodeID, ver *state.Version) *target {
	t := &target{
		version: ver, name: ver.Key.String(), assignment: AssignmentOf(view, ver),
		timeout: ver.Timeout() + extension(ver), watchedTimeout: watchedTimeout(view, ver), idempotent: ver.Config.GetIdempotent() && !ver.IsJob(),
	}
	t.rate, t.rated = view.RateOf(ver)
	if ver.Task != nil {
		t.name = state.VersionKey{App: ver.Key.App, Function: ver.Name(), Number: ver.Key.Number}.String()
	}
	if f := view.Function(ver.Key.App, ver.Key.Function); f != nil {
		t.start = assign.EstimateOf(view.Estimate(f.Key())).Start
	}
	if spec, ok := SpecOn(view, self, ver); ok {
		t.spec = &spec
		t.cpus = view.Member(self).CPUs
		t.callShare = view.Reservation(ver.Key.FunctionKey()).Of(self).Share
	}
	return t
}

// SpecOn combines a version's configuration with a node's share. It reports false if
// the node may not or cannot run the version.
func SpecOn(view *state.View, node state.NodeID, ver *state.Version) (executor.Spec, bool) {
	pool := PoolOf(ver)
	if ver.Task != nil {
		ver = view.Version(ver.Key)
	}
	share, _ := view.Share(ver.Key, node)
	spec, able := BaseSpec(view, node, ver)
	if !able || !view.Member(node).Runs(view, ver) {
		return executor.Spec{}, false
	}
	limited := isCapped(view, ver)
	ownMax := share.Max
	if limited {
		share = capped(share, view.Reservation(ver.Key.FunctionKey()).Of(node).Share, ver.Config)
	}
	spec.Queue = share.Queue
	spec.Max = share.Max
	spec.Min = share.Provisioned
	spec.Capped = limited
	spec.Live = live(view, ver) && !view.Sidelined(ver)
	spec.Replaced = !spec.Live && passedOver(view, ver)
	spec.Estimate = assign.EstimateOf(view.Estimate(ver.Key.FunctionKey()))
	spec.Warm, spec.Spare = assign.WarmOn(view, ver, node)
	if len(ver.Tasks) > 0 {
		forTasks(&spec, ver, pool)
		spec.Max = ownMax // a stalled function needs an instance beyond its share
	}
	if spec.Job {
		spec.Queue = 0 // jobs wait in the broker, where any node can take them
	}
	return spec, true
}

// live reports whether an alias or a trigger leads to a version.
func live(view *state.View, ver *state.Version) bool {
	f := view.Function(ver.Key.App, ver.Key.Function)
	if f == nil {
		return false
	}
	if f.Aliased(ver.Key.Number) {
		return true
	}
	for _, entry := range ver.Entries() {
		for t := range view.FunctionTriggers(state.FunctionKey{App: f.App, Name: entry.Name()}) {
			if to, err := view.Resolve(f.App, entry.Name(), t.GetQualifier(), 0); err == nil && to.Key == ver.Key {
				return true
			}
		}
	}
	return false
}

// passedOver reports whether an alias has moved, or the function was removed, since a version was
// created. Until then, the version may be waiting for its release.
func passedOver(view *state.View, ver *state.Version) bool {
	f := view.StoredFunction(ver.Key.FunctionKey())
	if f.Dormant() {
		return f.Updated.After(ver.Created)
	}
	return slices.ContainsFunc(f.Aliases, func(a *state.Alias) bool { return a.Updated.After(ver.Created) })
}

// BaseSpec is SpecOn without the node's share, so ver need not be in the view.
func BaseSpec(view *state.View, node state.NodeID, ver *state.Version) (executor.Spec, bool) {
	member := view.Member(node)
	c := ver.Config
	if member == nil || !member.Eligible(c) || runtimeinfo.Of(c.GetRuntime()).Code == runtimeinfo.Site {
		return executor.Spec{}, false
	}
	base, fits := BaseOn(member, view.Runtime(c.GetBase()))
	if c.GetBase() != "" && !fits {
		return executor.Spec{}, false
	}
	artifact := member.Artifact(c)
	memory, maxMemory := memoryOf(view, ver)
	return executor.Spec{
		Key:            KeyOf(ver.Key),
		Runtime:        c.GetRuntime(),
		Handler:        cmp.Or(c.GetCommand(), c.GetHandler()),
		Stdio:          stdio.Options{InitRun: c.GetInitRun(), StreamOutput: c.GetStreamOutput(), OutputType: c.GetOutputType(), Pipefail: c.GetPipefail()},
		StrictResults:  c.GetStrictResults(),
		ExactValues:    c.GetExactValues(),
		InheritsGroup:  c.GetInheritsGroup(),
		Digest:         artifact.GetDigest(),
		Image:          artifact.GetImage() != nil,
		Parts:          state.PartDigests(artifact),
		Base:           base,
		SharedLayer:    view.SharedLayer().GetDigest(),
		Memory:         memory,
		MaxMemory:      maxMemory,
		WatchedTimeout: watchedTimeout(view, ver),
		Timeout:        ver.Timeout(),
		Extension:      extension(ver),
		IdleTTL:        time.Duration(c.GetIdleTtlMs()) * time.Millisecond,
		StartTimeout:   time.Duration(c.GetStartTimeoutMs()) * time.Millisecond,
		StopTimeout:    cmp.Or(time.Duration(c.GetStopTimeoutMs())*time.Millisecond, state.DefaultStopTimeout),
		Entrypoint:     c.GetEntrypoint(),
		Scratch:        int64(c.GetScratchBytes()),
		Health:         c.GetHealth(),
		HealthHost:     c.GetHealthHost(),
		SingleVersion:  c.GetSingleVersion(),
		Sessions:       hasSessions(ver),
		Job:            c.GetJob(),
		Temporary:      c.GetTemporaryDatabases(),
		Concurrency:    int(c.GetConcurrency()),
		Shareable:      shareable(c),
		Preload:        state.Preloads(c),
		Preloadable:    state.MayPreload(c),
		Source:         ver,
		Nonce:          ver.Nonce,
		Created:        ver.Created,
		Revision:       view.SecretsRevision(ver),
		Network:        view.NetworkPolicy(ver.Key.App, c),
		MinLevel:       sandbox.Level(c.GetMinSandbox()),
	}, true
}

// BaseOn returns the image that a node uses for a managed runtime, and whether there is one. r may be nil.
func BaseOn(m *state.Member, r *clusterpb.Runtime) (runtimes.Base, bool) {
	image := m.Artifact(r.GetCurrent())
	return runtimes.Base{Name: r.GetName(), Digest: image.GetDigest(), Layers: state.PartDigests(image)}, image != nil
}

// memoryOf returns a version's executor.Spec.Memory and MaxMemory.
func memoryOf(view *state.View, ver *state.Version) (memory, maxMemory int64) {
	memory = int64(ver.Config.GetMemoryBytes())
	if !ver.Config.GetMemoryIsDefault() {
		return memory, 0
	}
	maxMemory = math.MaxInt64
	if app := view.App(ver.Key.App); app != nil && app.Limits.GetMemoryBytes() > 0 {
		maxMemory = int64(app.Limits.GetMemoryBytes())
	}
	return min(memory, maxMemory), maxMemory
}

// watchedTimeout returns a version's executor.Spec.WatchedTimeout.
func watchedTimeout(view *state.View, ver *state.Version) time.Duration {
	timeout := state.MapTimeout(view.App(ver.Key.App))
	if !ver.TimeoutIsDefault() || ver.Config.GetDurable() || timeout <= ver.Timeout() {
		return 0
	}
	return timeout
}

// timeoutOf returns the longest that a call may run.
func (t *target) timeoutOf(call *plugins.Call) time.Duration {
	if call.Watched {
		return max(t.timeout, t.watchedTimeout)
	}
	return t.timeout
}

// extension returns a version's executor.Spec.Extension.
func extension(ver *state.Version) time.Duration {
	if ver.Config.GetDurable() {
		return state.DurableExtension
	}
	return 0
}

// isCapped reports whether the version's function has a concurrency limit.
func isCapped(view *state.View, ver *state.Version) bool {
	f := view.Function(ver.Key.App, ver.Key.Function)
	return f != nil && f.MaxConcurrency() > 0
}

// capped limits a node to the number of instances that its share of calls can keep
// busy.
func capped(p state.NodeShare, share int, cfg *clusterpb.VersionConfig) state.NodeShare {
	slots := max(int(cfg.GetConcurrency()), 1)
	most := (share + slots - 1) / slots
	if p.Max == 0 || p.Max > most {
		p.Max = most
	}
	p.Provisioned = min(p.Provisioned, p.Max)
	return p
}

// AssignmentOf returns the nodes that may receive the version's calls. With a
// concurrency limit, a node needs a share of both the assignment and the reservation.
func AssignmentOf(view *state.View, ver *state.Version) *state.Assignment {
	if !isCapped(view, ver) {
		return view.Assignment(ver.Key)
	}
	a := &state.Assignment{Version: ver.Key}
	r := view.Reservation(ver.Key.FunctionKey())
	if r == nil {
		return a
	}
	for _, p := range r.Shares {
		if place, ok := view.Share(ver.Key, p.Node); ok && p.Share > 0 {
			place.Node = p.Node
			a.Shares = append(a.Shares, capped(place, p.Share, ver.Config))
		}
	}
	return a
}

// KeyOf converts a version's key to the executor's type.
func KeyOf(key state.VersionKey) executor.Key {
	return executor.Key{App: string(key.App), Function: string(key.Function), Version: uint64(key.Number)}
}

// limits enforces this node's rate and concurrency limits for apps, and rate limits for
// functions. Without limits, it costs one comparison.
type limits struct {
	apps  sync.Map // state.AppName → *appLimits
	rates sync.Map // rateKey → *functionRate
}

// ForgetDeleted drops the limiters of deleted apps and functions.
func (p *Path) ForgetDeleted() {
	// The view is read after each key, so that it is never older than the limiter.
	for name := range p.limits.apps.Range {
		if p.cfg.View().App(name.(state.AppName)) == nil {
			p.limits.apps.Delete(name)
		}
	}
	for key := range p.limits.rates.Range {
		if rated := key.(rateKey).function; p.cfg.View().Owner(rated.App, rated.Name) == nil {
			p.limits.rates.Delete(key)
		}
	}
}

type rateKey struct {
	function state.FunctionKey
	events   bool
}

// functionRate is the token bucket that all versions of a function share.
type functionRate struct {
	perSecond float64
	burst     uint32
	bucket    *rate.Limiter
}

// allow takes a token if the function has a rate limit. The broker has done that for the first call of each lease. Other
// calls for events get an equal part of the rate on each of so many nodes.
func (l *limits) allow(t *target, call *plugins.Call, nodes int) error {
	if t.rate == nil || call.Delivery().Leased && !call.Delivery().Extra {
		return nil
	}
	key := rateKey{t.rated, !call.Synchronous()}
	perSecond := t.rate.GetPerSecond()
	burst := t.rate.GetBurst()
	if key.events {
		perSecond /= float64(nodes)
		burst /= uint32(nodes)
	}
	found, _ := l.rates.Load(key)
	f, ok := found.(*functionRate)
	if !ok || f.perSecond != perSecond || f.burst != burst {
		f = &functionRate{perSecond, burst, newBucket(perSecond, burst)}
		l.rates.Store(key, f)
	}
	if !f.bucket.Allow() {
		return limitReached(t.name, "the function's rate limit", perSecond, "rate in covey.yaml")
	}
	return nil
}

func limitReached[T uint32 | float64](function, limit string, value T, flag string) error {
	reason := fmt.Sprintf("%s of %v on this node is reached; retry later or raise it with `%s`", limit, value, flag)
	return &plugins.BusyError{Function: function, Reason: reason, RetryAfter: retryAfter}
}

// checkBudget refuses a call if its app has used up a budget that stops calls. Each node
// notices the end of the month by itself, so calls resume even without a quorum.
func (p *Path) checkBudget(app *state.App, function string) error {
	if app == nil || !app.Limits.GetBudgetStop() || app.BudgetReached(p.cfg.Clock.Now()) < 100 {
		return nil
	}
	reason := fmt.Sprintf("app %s has used up its monthly budget; raise it with `covey app limits %[1]s`", app.Name)
	return &plugins.BusyError{Function: function, Reason: reason, RetryAfter: retryAfter}
}

type appLimits struct {
	app     *state.App // a different pointer means that the limits may have changed
	rate    *rate.Limiter
	running atomic.Int64
}

// newBucket returns a token bucket whose burst is at least one second's worth of calls.
func newBucket(perSecond float64, burst uint32) *rate.Limiter {
	return rate.NewLimiter(rate.Limit(perSecond), max(int(burst), int(perSecond), 1))
}

// enter admits one call under its app's limits. It returns a function that releases the
// slot, or nil if none was taken.
func (l *limits) enter(app *state.App, function string) (func(), error) {
	if app == nil || app.Limits.GetInvocationsPerSecond() == 0 && app.Limits.GetMaxConcurrency() == 0 {
		return nil, nil
	}
	a := l.of(app)
	if a.rate != nil && !a.rate.Allow() {
		return nil, limitReached(function, "the app's rate limit", app.Limits.GetInvocationsPerSecond(), "covey app limits "+string(app.Name)+" --rate N")
	}
	if most := int64(app.Limits.GetMaxConcurrency()); most > 0 && a.running.Add(1) > most {
		a.running.Add(-1)
		return nil, limitReached(function, "the app's concurrency limit", app.Limits.GetMaxConcurrency(), "covey app limits "+string(app.Name)+" --max-concurrency N")
	} else if most == 0 {
		return nil, nil
	}
	return func() { a.running.Add(-1) }, nil
}

// of returns an app's limiters, and recreates them if its limits have changed.
func (l *limits) of(app *state.App) *appLimits {
	if found, ok := l.apps.Load(app.Name); ok {
		if a := found.(*appLimits); a.app.Limits == app.Limits {
			return a
		}
	}
	a := &appLimits{app: app}
	if per := app.Limits.GetInvocationsPerSecond(); per > 0 {
		a.rate = newBucket(float64(per), app.Limits.GetBurst())
	}
	l.apps.Store(app.Name, a)
	return a
}

// shareable reports whether a version is a handler whose calls share an instance only if its author says so.
func shareable(c *clusterpb.VersionConfig) bool {
	handler := runtimeinfo.Of(c.GetRuntime()).Interpreted()
	return handler && !c.GetJob() && !c.GetDurable()
}
