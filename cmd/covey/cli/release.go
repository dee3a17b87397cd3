package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/build"
	"github.com/covey-dev/covey/node/build/manifest"
	"github.com/covey-dev/covey/node/build/pull"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// parallelStages is how many functions a release uploads and starts at once.
const parallelStages = 4

// release takes an app, or one function, from its files to the cluster. Nothing live changes
// before commit, which is one request.
type release struct {
	*session
	*deployFlags
	c       *client.Client
	app     string
	file    *manifest.App
	sources []*build.Source

	runtimes []wire.Runtime
	spec     wire.AppSpec
	plan     *wire.Plan
	// steps is the whole plan, even with --keep-live.
	steps []wire.PlanStep
	code  map[string]*packaged // by function
	dir   string               // holds the packages

	mu     sync.Mutex                // guards spec.Functions, code and staged while functions are processed in parallel
	staged map[string]*wire.Deployed // by function
}

// packaged is a function's code, ready for the upload.
type packaged struct {
	files []build.Artifact
	image *pull.Image
	// web means that it takes HTTP requests without a route.
	web bool
}

func (r *release) close() {
	for _, code := range r.code {
		if code.image != nil {
			code.image.Close()
		}
	}
	if r.dir != "" {
		_ = os.RemoveAll(r.dir) // it is in the system's temporary directory
	}
}

// about returns a session whose messages name a function, if the release has several.
func (r *release) about(function string) *session {
	if !r.file.Whole {
		return r.session
	}
	own := *r.session
	own.env.Stderr = &prefixed{mu: &r.mu, to: r.env.Stderr, prefix: function + ": "}
	return &own
}

// prefixed writes whole lines, each with a prefix.
type prefixed struct {
	mu      *sync.Mutex
	to      io.Writer
	prefix  string
	partial string
}

func (p *prefixed) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lines := strings.Split(p.partial+string(b), "\n")
	for _, line := range lines[:len(lines)-1] {
		fmt.Fprintln(p.to, p.prefix+line)
	}
	p.partial = lines[len(lines)-1]
	return len(b), nil
}

// each calls do for some functions in parallel, and returns the first error.
func (r *release) each(ctx context.Context, limit int, names []string, do func(context.Context, string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for _, name := range names {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			err := do(ctx, name)
			if err != nil && r.file.Whole {
				return fmt.Errorf("function %s: %w", name, err)
			}
			return err
		})
	}
	return group.Wait()
}

// build packages every function, and completes the spec with the digests of the code. Go and the
// package managers have caches, so an unchanged function costs little more than reading its files.
func (r *release) build(ctx context.Context) (err error) {
	if r.spec, err = r.file.Spec(); err != nil {
		return &usageError{err}
	} else if r.dir, err = os.MkdirTemp("", "covey-deploy-"); err != nil {
		return fmt.Errorf("build: %w", err)
	}
	if r.runtimes, err = r.c.Runtimes(ctx); err != nil {
		return err
	}
	r.spec.Prune, r.spec.Force, r.spec.FailOn = r.prune, r.force, r.failOn
	r.code, r.staged = map[string]*packaged{}, map[string]*wire.Deployed{}
	sources, platforms := map[string]*build.Source{}, map[string][]wire.Platform{}
	commands := map[string]*sync.RWMutex{} // a build command may change any file in its directory
	for _, src := range r.sources {
		selector := fmt.Sprint(src.Manifest.NodeSelector)
		if _, known := platforms[selector]; !known {
			if platforms[selector], err = r.c.Platforms(ctx, src.Manifest.NodeSelector); err != nil {
				return err
			}
		}
		sources[src.Manifest.Name], commands[src.Dir] = src, new(sync.RWMutex)
	}
	return r.each(ctx, max(runtime.NumCPU(), 2), slices.Sorted(maps.Keys(sources)), func(ctx context.Context, name string) error {
		src := sources[name]
		turn := commands[src.Dir].RLocker()
		if src.Manifest.Build != "" {
			turn = commands[src.Dir]
		}
		turn.Lock()
		defer turn.Unlock()
		return inputError(r.pack(ctx, src, platforms[fmt.Sprint(src.Manifest.NodeSelector)]))
	})
}

func (r *release) pack(ctx context.Context, src *build.Source, nodes []wire.Platform) error {
	sess, spec, code := r.about(src.Manifest.Name), src.Manifest.FunctionSpec, new(packaged)
	if spec.HealthHost == "" && spec.Health != "" {
		spec.HealthHost = firstDomain(r.spec.Triggers, src.Manifest.Name)
	}
	dir, err := os.MkdirTemp(r.dir, "")
	if err != nil {
		return err
	}
	opts := build.Options{Nodes: nodes, Runtimes: r.runtimes, Platforms: r.platforms, Output: sess.env.Stderr, Dir: dir}
	if src.Manifest.Image != "" {
		// The image is read during the upload, when this step's context has ended.
		if code.image, err = src.Image(context.WithoutCancel(ctx), opts, r.registry); err != nil {
			return err
		}
		describeImage(sess, code.image, &spec)
	} else {
		made, err := src.Make(ctx, opts)
		if err != nil {
			return err
		}
		spec.Runtime, spec.Base, spec.Handler, spec.Command = made.Runtime, made.Base, made.Handler, made.Command
		spec.Env, spec.Artifacts, code.files = made.Env, nil, made.Artifacts
		for _, file := range made.Artifacts {
			own, err := hashFile(file.Path)
			artifact := wire.Artifact{OS: file.OS, Arch: file.Arch, Interpreter: file.Interpreter, Digest: own.Digest, Size: own.Size}
			if err == nil && file.Dependencies != "" {
				own, err = hashFile(file.Dependencies)
				artifact.Dependencies = &own
			}
			if spec.Artifacts = append(spec.Artifacts, artifact); err != nil {
				return err
			}
		}
		if made.Static {
			r.serveFiles(src.Manifest, made.SinglePage)
		}
		if err := r.serveTemplate(ctx, src.Manifest.Name, made.Routes); err != nil {
			return err
		}
		code.web = made.Worker
	}
	code.web = code.web || spec.Runtime == manifest.HTTP
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spec.Functions[src.Manifest.Name], r.code[src.Manifest.Name] = wire.AppFunction{FunctionSpec: spec}, code
	return nil
}

// serveFiles gives a static site its route. Only domains make it public.
func (r *release) serveFiles(m *manifest.Manifest, singlePage bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := wire.TriggerSpec{Function: m.Name, Route: "GET /" + m.Name + "/{path*}", StaticDir: build.SiteDir}
	if len(m.Domains) > 0 {
		t.Route, t.Auth, t.Domains = "GET /{path*}", "public", m.Domains
	}
	if singlePage {
		t.StaticFallback = "index.html"
	}
	r.spec.Triggers[manifest.DefaultRoute(m.Name)] = t
}

// serveTemplate gives a single function without triggers the routes of its template, since a handler for API Gateway
// fails on any other event. They need a token, because Covey does not apply the template's authorizers.
func (r *release) serveTemplate(ctx context.Context, function string, routes []wire.TriggerSpec) error {
	if len(routes) == 0 || r.file.Whole { // from here on, no other function shares r.spec
		return nil
	}
	if t, ok := r.spec.Triggers[manifest.DefaultRoute(function)]; ok { // its domains have added this one
		t.Payload = routes[0].Payload
		r.spec.Triggers[manifest.DefaultRoute(function)] = t
	}
	if len(r.spec.Triggers) > 0 {
		return nil
	}
	existing, err := r.c.Triggers(ctx, r.app, "")
	if err != nil {
		return fmt.Errorf("list triggers: %w", err)
	}
	for i, t := range routes {
		name := manifest.TemplateRoute(function, i)
		takes := func(other wire.Trigger) bool {
			return other.Route == t.Route && other.Name != name && len(other.Domains) == 0
		}
		if slices.ContainsFunc(existing, takes) {
			r.say("warning: the app %s already has the template's route %s; to serve both, deploy with another --app", r.app, t.Route)
			continue
		}
		r.say("note: the template's route needs a token; to open it, add this to the triggers of %s:\n  %s: {route: %q, payload: %q, auth: public}",
			manifest.FileName, name, t.Route, t.Payload)
		t.Function = function
		r.spec.Triggers[name] = t
	}
	return nil
}

func hashFile(path string) (wire.Blob, error) {
	f, err := os.Open(path)
	if err != nil {
		return wire.Blob{}, fmt.Errorf("read code: %w", err)
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, f)
	return wire.Blob{Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil)), Size: uint64(size)}, err
}

// compare gets the plan from the cluster.
func (r *release) compare(ctx context.Context) (err error) {
	if r.keepLive { // the triggers and sources stay as they are, so they need not be possible yet
		r.spec.Triggers, r.spec.Prune = nil, false
	}
	if r.plan, err = r.c.PlanRelease(ctx, r.app, r.spec); err != nil {
		if err = fmt.Errorf("deploy %s: %w", strings.TrimSuffix(r.app+"/"+r.spec.Only, "/"), err); errors.Is(err, client.ErrInvalid) {
			return &usageError{err}
		}
		return err
	}
	if r.steps = r.plan.Steps; r.keepLive {
		r.plan.Steps, r.plan.Warnings = slices.DeleteFunc(slices.Clone(r.plan.Steps), func(s wire.PlanStep) bool { return !r.needsVersion(s) }), nil
		if r.spec.Migration != "" {
			r.plan.Warnings = []string{"--keep-live does not run the migration; to run it, use `covey invoke " + r.app + "/" + r.spec.Migration + ":VERSION --wait`"}
		}
		for i := range r.plan.Steps {
			r.plan.Steps[i].Overwrites = ""
		}
	}
	return nil
}

// needsVersion reports whether a step is that of a function that gets a new version.
func (r *release) needsVersion(s wire.PlanStep) bool {
	return s.Kind == "function" && s.Action != "removed" && r.plan.Versions[s.Name] == 0
}

// stage prepares the release: its new sources, its migration and its versions.
func (r *release) stage(ctx context.Context) error {
	migrates := slices.ContainsFunc(r.plan.Steps, func(s wire.PlanStep) bool { return s.Kind == "migration" })
	if starts := !r.noCheck && slices.ContainsFunc(r.plan.Steps, r.needsVersion); starts || migrates {
		if err := r.createSources(ctx); err != nil {
			return err
		}
	}
	if migrates {
		if err := r.migrate(ctx); err != nil {
			return err
		}
	}
	return r.createVersions(ctx, r.keepLive, func(name string) bool { return r.staged[name] == nil })
}

// createSources creates the plan's new sources, because a function may use one as it starts. They stay
// even if the deploy fails, since they may have data by then.
func (r *release) createSources(ctx context.Context) error {
	for _, s := range r.steps {
		spec := r.spec.Sources[s.Kind+"/"+s.Name].SourceSpec
		if s.Action != "new" || !trigger.Lookup(s.Kind).HasSource() || spec.Connection != "" { // its connection may be new too
			continue
		}
		_, err := r.c.Source(ctx, r.app, s.Kind, s.Name)
		if errors.Is(err, client.ErrNotFound) { // or it was created while the user read the plan
			_, err = r.c.PutSource(ctx, r.app, s.Kind, s.Name, spec, 0)
		}
		if err != nil {
			return fmt.Errorf("create %s/%s: %w", s.Kind, s.Name, err)
		}
	}
	return nil
}

// createVersions uploads the selected functions that have changed, and creates their versions once
// they have started. With callable, a new function goes live at once.
func (r *release) createVersions(ctx context.Context, callable bool, selected func(name string) bool) error {
	steps := map[string]wire.PlanStep{}
	for _, s := range r.plan.Steps {
		if r.needsVersion(s) && selected(s.Name) {
			steps[s.Name] = s
		}
	}
	var sent sync.Map // digest → its upload, since functions may share code
	return r.each(ctx, parallelStages, slices.Sorted(maps.Keys(steps)), func(ctx context.Context, name string) error {
		sess, step := r.about(name), steps[name]
		r.mu.Lock()
		code, spec := r.code[name], r.spec.Functions[name].FunctionSpec
		r.mu.Unlock()
		if step.Action == "new" || slices.ContainsFunc(step.Changes, func(c wire.Change) bool { return c.Setting == "code" }) || code.image != nil {
			if err := r.send(ctx, sess, code, &spec, &sent); err != nil {
				return err
			}
		}
		in := wire.DeployRequest{FunctionSpec: spec, KeepLive: callable, Staged: !callable, NoCheck: r.noCheck, FailOn: r.failOn}
		done := sess.sayIfSlow("waiting for the cluster to check the new version")
		version, err := r.c.Deploy(ctx, r.app, name, in)
		done()
		if err != nil {
			return fmt.Errorf("deploy %s/%s: %w", r.app, name, err)
		}
		if showVersion(sess, version); r.file.Whole {
			sess.say("version %d is ready", version.Number)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.staged[name], r.spec.Functions[name] = version, wire.AppFunction{Version: version.Number}
		return nil
	})
}

// send uploads a function's code.
func (r *release) send(ctx context.Context, sess *session, code *packaged, spec *wire.FunctionSpec, sent *sync.Map) error {
	if code.image != nil {
		return uploadImage(ctx, sess, r.c, r.app, code.image)
	}
	for i, file := range code.files {
		once, _ := sent.LoadOrStore(fmt.Sprint(spec.Artifacts[i].Digest, spec.Artifacts[i].Dependencies), sync.OnceValue(func() error {
			if file.Dependencies != "" {
				return r.sendParts(ctx, sess, file, spec.Artifacts[i])
			} else if r.file.Whole {
				sess.say("uploading %s", size(spec.Artifacts[i].Size))
			}
			_, err := upload(ctx, sess, r.c, r.app, file)
			return err
		}))
		if err := once.(func() error)(); err != nil {
			return err
		}
	}
	return nil
}

// sendParts uploads a function's code and its dependencies, as far as the app lacks them.
func (r *release) sendParts(ctx context.Context, sess *session, file build.Artifact, a wire.Artifact) error {
	missing, err := r.c.MissingCode(ctx, r.app, []string{a.Digest, a.Dependencies.Digest})
	for i, part := range []wire.Blob{*a.Dependencies, {Digest: a.Digest, Size: a.Size}} {
		if what := []string{"dependencies", "code"}[i]; err == nil && slices.Contains(missing, part.Digest) {
			sess.say("uploading %s of %s", size(part.Size), what)
			_, err = r.c.UploadFor(ctx, r.app, part, func() (io.ReadCloser, error) {
				f, err := os.Open([]string{file.Dependencies, file.Path}[i])
				return withProgress(sess, f, what, int64(part.Size)), err
			})
		}
	}
	return err
}

// commit makes the plan live. Its risks must have been confirmed.
func (r *release) commit(ctx context.Context) error {
	in := wire.ReleaseRequest{AppSpec: r.spec, Base: r.plan.Base, NoCheck: r.noCheck}
	in.Force, in.FailOn = false, ""
	for _, s := range r.plan.Steps {
		if s.Risk() != "" {
			in.Confirmed = append(in.Confirmed, s.Kind+"/"+s.Name)
		}
	}
	for name, version := range r.plan.Versions {
		in.Functions[name] = wire.AppFunction{Version: version}
	}
	if len(r.plan.Steps) > 0 && r.sources != nil {
		in.Commit = gitCommit(ctx, r.sources[0].Dir)
	}
	waited := r.sayIfSlow("waiting for the cluster to start instances and move the traffic")
	done, err := r.c.CreateRelease(ctx, r.app, in)
	waited()
	if err != nil {
		return fmt.Errorf("release %s: %w", r.app, err)
	}
	for _, warning := range done.Warnings {
		if !slices.Contains(r.plan.Warnings, warning) {
			r.say("warning: %s", warning)
		}
	}
	r.plan.Release, r.plan.Versions, r.plan.Warnings = done.Release, done.Versions, done.Warnings
	for _, s := range r.plan.Steps {
		if t := r.spec.Triggers[s.Name]; s.Kind == "trigger" && t.Route != "" {
			r.say("route %s: serving %s", s.Name, routeAddress(r.c, r.app, t.Route, t.Domains))
		}
	}
	return nil
}

// showPlan prints a plan's steps and warnings, and returns what needs a confirmation.
func showPlan(sess *session, plan *wire.Plan) (risks []string) {
	for _, s := range plan.Steps {
		if sess.say("%s", s.Text); s.Risk() != "" {
			risks = append(risks, s.Risk())
		}
		if s.Overwrites != "" {
			sess.say("  this overwrites %s", s.Overwrites)
		}
	}
	for _, warning := range plan.Warnings {
		sess.say("warning: %s", warning)
	}
	return risks
}

// firstDomain returns a host name on which a route leads to the function, or "".
func firstDomain(triggers map[string]wire.TriggerSpec, function string) string {
	for _, name := range slices.Sorted(maps.Keys(triggers)) {
		t := triggers[name]
		if to, _, _ := strings.Cut(t.Function, ":"); to == function && len(t.Domains) > 0 {
			return strings.Replace(t.Domains[0], "*", "www", 1)
		}
	}
	return ""
}
