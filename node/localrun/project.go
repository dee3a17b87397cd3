package localrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/build"
	"github.com/covey-dev/covey/node/build/manifest"
	"github.com/covey-dev/covey/node/build/release"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// errNoStart replaces an error that the function's log already shows.
var errNoStart = errors.New("the function failed to start")

// Project is a function under development, or a whole app if it has no Name.
type Project struct {
	release.Progress
	App, Name, Path string
	// Once means that the function is called once, so it gets no triggers and is not watched.
	Once bool
	// Load reads the files at Path, and LookupEnv the value of a secret.
	Load      func() (*manifest.App, []*build.Source, error)
	LookupEnv func(string) (string, bool)
	// Show receives the functions' logs. It must be safe for concurrent use.
	Show func(logs.Line)
	// Job is set by Start if the function is a job. Read it only with Once.
	Job bool

	runner *Runner
	// builds means that the function has a build command, which may write to the source
	// directory.
	builds bool
	// versions holds the live version of each function.
	versions map[string]uint64
	// followed holds the functions whose logs are shown.
	followed map[string]bool
}

// Start deploys the function and, unless it is called only once, watches its files until ctx is done.
func (f *Project) Start(ctx context.Context, on *Runner, watchers *errgroup.Group) error {
	f.runner, f.followed = on, map[string]bool{}
	if f.Once {
		return f.update(ctx)
	}
	watcher, err := NewWatcher(f.Path)
	if err != nil {
		return err
	}
	before, err := watcher.Scan()
	if err == nil {
		err = f.update(ctx)
	}
	if errors.Is(err, errNoStart) {
		f.Say("%v; waiting for a change", err)
		err = nil
	}
	// Scan before printing the address, so that any later save counts as an edit.
	after, scanErr := watcher.Scan()
	if err := cmp.Or(err, scanErr); err != nil {
		return errors.Join(err, watcher.Close())
	}
	watchers.Go(func() error {
		defer watcher.Close()
		return f.reload(ctx, watcher, before, after)
	})
	return nil
}

// update builds the functions, and deploys what has changed.
func (f *Project) update(ctx context.Context) (err error) {
	r := &release.Release{Config: release.Config{Client: f.runner.Client, Progress: f.Progress, App: f.App, NoCheck: f.Once, Prune: true}}
	defer r.Close()
	if r.File, r.Sources, err = f.Load(); err != nil {
		return err
	}
	f.builds = false
	for _, m := range r.File.Functions {
		m.Name, f.builds, f.Job = cmp.Or(f.Name, m.Name), f.builds || m.Build != "", m.Job
		m.NodeSelector, m.Provisioned, m.MinInstances, m.MaxConcurrency, m.Domains = nil, nil, 0, 0, nil // they describe the real cluster
		f.follow(m.Name)
	}
	err = r.Build(ctx)
	if missing, ok := errors.AsType[*build.MissingRuntimeError](err); ok {
		return &build.InputError{Err: fmt.Errorf("%s; `covey run` uses the interpreters on your PATH, so add %s there, or choose another version with --set base=NAME", missing.Reason, missing.Name)}
	} else if err != nil {
		return err
	}
	f.localize(&r.Spec)
	if err := f.provide(ctx, &r.Spec); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.Compare, r.Stage, r.Commit} {
		if err := step(ctx); err != nil {
			return WithoutLog(err)
		}
	}
	for name, old := range f.versions {
		if r.Plan.Versions[name] != old {
			_ = r.Client.DeleteVersion(ctx, f.App, name, old) // only to stop its instances sooner
		}
	}
	f.versions = r.Plan.Versions
	return nil
}

// follow shows a function's log from now on, unless it does already.
func (f *Project) follow(name string) {
	if f.followed[name] {
		return
	}
	f.followed[name] = true
	f.runner.Follow(f.App, name, func(line logs.Line) {
		if f.Name == "" {
			line.Message = name + ": " + line.Message
		}
		f.Show(line)
	})
}

// localize removes what only the real cluster has. A laptop must not take events from its servers.
func (f *Project) localize(spec *wire.AppSpec) {
	spec.Connections, spec.Migration = nil, ""
	for name, t := range spec.Triggers {
		remote := t.Kafka+t.Jetstream+t.Postgres != "" || strings.HasPrefix(t.Function, "connection/")
		if remote && !f.Once {
			f.Say("trigger %s does not run here, because it needs a connection", name)
		}
		loneSchedule := t.Schedule != "" && f.Name != ""
		if remote || f.Once || loneSchedule {
			delete(spec.Triggers, name)
			continue
		}
		t.Function, _, _ = strings.Cut(t.Function, ":")
		t.Domains = nil
		spec.Triggers[name] = t
	}
	maps.DeleteFunc(spec.Sources, func(name string, _ wire.AppSource) bool { return strings.HasPrefix(name, "postgres/") })
	for name, s := range spec.Sources {
		s.Connection, s.Remote = "", ""
		spec.Sources[name] = s
	}
	if f.Once && f.Job { // report its first failure, instead of retrying for a minute
		spec.Triggers[f.Name] = wire.TriggerSpec{Function: f.Name, Async: true, Attempts: 1}
	}
	if f.Name == "" { // keep the sources that the functions have created by using them
		for _, s := range f.runner.Node.Cluster().View().Sources(state.AppName(f.App), "") {
			if name := s.GetKind() + "/" + s.GetName(); spec.Sources[name].Given == nil {
				spec.Sources[name] = wire.AppSource{}
			}
		}
	}
}

// provide stands in for the operators of a real cluster. It takes the secrets from the
// environment, and approves the grants and the private destinations that the functions list.
func (f *Project) provide(ctx context.Context, spec *wire.AppSpec) error {
	c, secrets, private := f.runner.Client, spec.Secrets, []string(nil)
	for _, fn := range spec.Functions {
		for _, rule := range permission.List(*cmp.Or(fn.Permissions, new([]string))).Rules() {
			if rule.App != "" && rule.App != f.App {
				_ = c.PutGrant(ctx, wire.Grant{App: rule.App, To: f.App, Permissions: permission.All()}) // otherwise the deploy fails
			}
		}
		for _, ref := range state.SecretRefs(&clusterpb.VersionConfig{Secrets: fn.Secrets, SecretFiles: fn.SecretFiles}) {
			secrets = append(secrets, ref.Name)
		}
		private = append(private, slices.DeleteFunc(slices.Clone(fn.Network), func(entry string) bool { return entry == netpolicy.None })...)
	}
	for _, name := range secrets {
		variable := regexp.MustCompile(`\W`).ReplaceAllString(name, "_")
		value, _ := f.LookupEnv(variable)
		if value == "" {
			return &build.InputError{Err: fmt.Errorf("the function needs the secret %s; covey run takes it from the environment, so set %s", name, variable)}
		} else if f.runner.Node.Cluster().View().Secret(state.AppName(f.App), name) != nil {
			continue // a new revision would restart its functions
		} else if err := c.PutSecret(ctx, f.App, name, []byte(value)); err != nil {
			return err
		}
	}
	return c.PutNetworkRules(ctx, wire.NetworkRules{Private: slices.Compact(slices.Sorted(slices.Values(private)))})
}

// WithoutLog removes from an error what the function's log already shows.
func WithoutLog(err error) error {
	switch e, ok := errors.AsType[*client.Error](err); {
	case !ok:
	case e.Code == wire.CodeCheckFailed, e.Code == wire.CodeStartFailed:
		return errNoStart
	case e.Problem.Error != nil:
		e.Problem.Error.Stack = nil
	}
	return err
}

// reload rebuilds whenever files change. before and after are snapshots around the
// first build. Files that change during two consecutive builds are treated as build
// output and do not trigger another build.
func (f *Project) reload(ctx context.Context, watcher *Watcher, before, after Snapshot) (err error) {
	var output map[string]bool
	if f.builds {
		output = before.Changes(after)
	} else {
		after = before // treat changes during the first build as edits
	}
	for {
		if before, err = watcher.Wait(ctx, after); err != nil {
			return err
		}
		for again := true; again; {
			f.rebuild(ctx)
			if after, err = watcher.Scan(); err != nil {
				return err
			}
			changed := before.Changes(after)
			again = false
			for name := range changed {
				again = again || !output[name]
			}
			before, output = after, nil
			if f.builds {
				output = changed
			}
		}
	}
}

// rebuild updates the function. On failure it prints the error and keeps serving the
// previous version.
func (f *Project) rebuild(ctx context.Context) {
	f.Say("rebuilding %s", cmp.Or(f.Name, f.App))
	begin, previous := time.Now(), f.versions
	switch err := f.update(ctx); {
	case ctx.Err() != nil:
	case err != nil && previous == nil:
		f.Say("%v", err)
	case err != nil && f.Name == "":
		f.Say("%v\nstill serving the previous release", err)
	case err != nil:
		f.Say("%v\nstill serving version %d", err, previous[f.Name])
	case f.Name == "":
		f.Say("app %s is up to date after %d ms", f.App, time.Since(begin).Milliseconds())
	case f.versions[f.Name] == previous[f.Name]:
		f.Say("version %d is up to date", previous[f.Name])
	default:
		f.Say("version %d is ready after %d ms", f.versions[f.Name], time.Since(begin).Milliseconds())
	}
}
