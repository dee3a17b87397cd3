package builder

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"deps.dev/util/semver"
	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/shellword"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/npm"
	"github.com/covey-dev/covey/project/tool"
)

// This file packages a Wrangler project.

const (
	// oldestWrangler is the first release that is known to have --outfile.
	oldestWrangler = "3.114.0"
	// listingWrangler is the first that is known to have --metafile, which lists the files of a bundle.
	listingWrangler = "4.15.0"
	// spareWrangler bundles a project that has none that fits.
	spareWrangler = "wrangler@4"
)

// WorkerName returns the name that Wrangler gives the Worker in s, which depends on the environment. It returns ""
// for any other source, and if the folder's name must do.
func (s *Source) WorkerName() string { return s.workerNameIn(s.workerEnv()) }

func (s *Source) workerNameIn(env string) string {
	if s.Path != s.Dir || s.Path == "" {
		return ""
	}
	file := (&folder{dir: s.Dir}).find(wrangler.Files)
	if file == "" {
		return ""
	}
	c, err := wrangler.Read(filepath.Join(s.Dir, file), env)
	if err != nil {
		return "" // the build reports it
	}
	name := c.Get("name").Str
	if env != "" && c.Env == "" { // Wrangler accepts any environment of a file that has none
		name += "-" + env
	}
	switch {
	case state.CheckFunctionName(state.FunctionName(name)) == nil:
		return name
	case env != "": // it must not replace the top level
		return filepath.Base(project.RealPath(s.Dir)) + "-" + env
	}
	return ""
}

// CheckWorkerName refuses a Worker whose environment comes from the shell, if the manifest names it differently from
// Wrangler. Otherwise staging's code and settings would replace those of production.
func (s *Source) CheckWorkerName() error {
	env := s.workerEnv()
	if _, stated := s.Manifest.Env[wrangler.EnvVariable]; stated || env == "" {
		return nil
	}
	worker := s
	if s.Manifest.Code != "" { // Wrangler's file is with the code
		dir := filepath.Join(s.Dir, filepath.FromSlash(s.Manifest.Code))
		worker = &Source{Path: dir, Dir: dir}
	}
	if name := cmp.Or(worker.workerNameIn(env), s.WorkerName()); name != "" && name != s.Manifest.Name {
		return project.Inputf("%s=%s in the shell selects the Worker %s, but this deploy would replace %s; unset it, or confirm it in %s with `env: {%[1]s: %[2]s}`",
			wrangler.EnvVariable, env, name, cmp.Or(s.Manifest.Name, "another function"), manifest.FileName)
	}
	return nil
}

// workerEnv returns the environment of Wrangler's files that the function or the shell selects.
func (s *Source) workerEnv() string {
	if env, stated := s.Manifest.Env[wrangler.EnvVariable]; stated {
		return env
	}
	return os.Getenv(wrangler.EnvVariable)
}

// useWorker chooses Cloudflare's engine.
func (p *folder) useWorker(file string) error {
	c, err := wrangler.Read(filepath.Join(p.dir, file), p.source.workerEnv())
	if err != nil {
		return &project.InputError{Err: err}
	}
	pages := c.Get("pages_build_output_dir").Str
	usual := chosenEnv(p.npm, "deploy")
	undecided := c.Env == "" && !p.m.HasEnv(wrangler.EnvVariable)
	switch {
	case pages != "" && (p.find("functions") != "" || project.Exists(filepath.Join(c.Path(pages), "_worker.js"))):
		return project.Inputf("%s describes Cloudflare Pages with Functions; make it a Worker with assets, as Cloudflare's guide to migrating from Pages says", file)
	case pages != "":
		return propose(p.dir, file+" for Pages", staticSite("it has no code"), wire.ProposedSetting{Name: "code", Value: pages, Reason: "these are its files"})
	case filepath.Ext(c.Get("main").Str) == ".py":
		return project.Inputf("%s describes a Python Worker, which only Cloudflare runs; call your code from a handler(event, context), and set runtime: python", file)
	case undecided && slices.Contains(c.Envs, usual):
		return &Proposal{
			Cause:    project.Inputf("%s has the environments %q, and nothing selects one", file, c.Envs),
			Settings: []wire.ProposedSetting{{Name: "env." + wrangler.EnvVariable, Value: usual, Reason: `the project's deploy script uses it; "" selects the top level`}},
		}
	case undecided && len(c.Envs) > 0:
		project.Sayf(p.Output, "note: using the top level of %s; for one of %q, set env.%s", file, c.Envs, wrangler.EnvVariable)
	}
	p.m.Runtime = runtimeinfo.Workerd
	p.because = file + " describes a Worker"
	p.source.wranglerFile = c.File
	return p.source.proposeBuild(p.Options)
}

// workerFiles returns the Wrangler files of the function, given the first.
func (s *Source) workerFiles(first string) (all []string) {
	for _, file := range append([]string{first}, s.Manifest.Workers...) {
		all = append(all, project.Resolve(project.RealPath(s.Dir), file))
	}
	return all
}

// proposeBuild returns a [*Proposal] if the Workers' build scripts would not make them, or would do more than that.
func (s *Source) proposeBuild(opts Options) error {
	if s.Manifest.Build != "" || s.Manifest.NoInstall {
		return nil
	}
	var all, doubtful []string
	var unusual string
	for _, file := range s.workerFiles(s.wranglerFile) {
		dir := filepath.Dir(file)
		pkg, err := npm.ReadPackage(dir)
		if err != nil {
			return err
		} else if len(pkg.Scripts) == 0 {
			continue
		}
		p, err := npm.Find(dir)
		if err != nil {
			return err
		}
		steps, usual := workerBuild(pkg, s.workerEnv(), p.Tool())
		if !usual {
			unusual = dir
		}
		for _, text := range textsOf(steps, remote) {
			if !strings.Contains(text, "d1 migrations apply") { // the deploy does that
				project.Sayf(opts.Output, "note: Covey does not run `%s` of package.json, which acts outside this machine", text)
			}
		}
		doubtful = append(doubtful, textsOf(steps, unknown)...)
		commands := textsOf(steps, builds, unknown)
		command := asScript(commands, p.Tool())
		if folder, _ := filepath.Rel(project.RealPath(s.Dir), dir); folder != "." { // both are absolute
			command = fmt.Sprintf("(cd %s && %s)", shellword.Quote(folder), command)
		}
		if len(commands) > 0 && !slices.Contains(all, command) {
			all = append(all, command)
		}
	}
	if unusual == "" {
		return nil
	}
	proposal := &Proposal{
		Cause: project.Inputf("%s releases the Worker with a script that also publishes it, so Covey needs a build command", filepath.Join(unusual, "package.json")),
		Settings: []wire.ProposedSetting{{
			Name: "build", Value: cmp.Or(strings.Join(all, " && "), "true"), Reason: "the project's scripts do this before they publish",
		}},
	}
	if doubtful != nil {
		proposal.Obstacle = fmt.Sprintf("Covey cannot tell what `%s` does. Leave out any command that changes something on Cloudflare.", strings.Join(doubtful, "`, `"))
	}
	return proposal
}

// installForWorkers installs the packages that a Worker's build command needs. It does nothing for other sources.
func (s *Source) installForWorkers(ctx context.Context, opts Options) error {
	m := s.Manifest
	mayBeWorker := m.Command == "" && (m.Runtime == "" || runtimeinfo.Of(m.Runtime).Wrangler)
	if m.Build == "" || m.NoInstall || !mayBeWorker {
		return nil
	}
	dir := project.Resolve(project.RealPath(s.Dir), filepath.FromSlash(m.Code))
	first := (&folder{dir: dir}).find(wrangler.Files)
	if first == "" {
		return nil
	}
	for _, file := range s.workerFiles(filepath.Join(dir, first)) {
		if _, err := s.installWorker(ctx, filepath.Dir(file), opts); err != nil {
			return err
		}
	}
	return nil
}

// installWorker installs the packages of the project in dir, unless they are there. It returns its package.json.
func (s *Source) installWorker(ctx context.Context, dir string, opts Options) (npm.Package, error) {
	opts.WillWrite()
	pkg, err := npm.ReadPackage(dir)
	if err != nil || !pkg.Exists() || s.Manifest.NoInstall {
		return pkg, err
	}
	p, err := npm.Find(dir)
	if err != nil {
		return pkg, err
	}
	return pkg, p.InstallForBuild(ctx, pkg, opts.Output)
}

// worker builds the Workers, and packages what the runtime needs of them. started is when the deploy began to build.
func (s *Source) worker(ctx context.Context, started time.Time, opts Options) (*Code, error) {
	if s.wranglerFile == "" {
		return nil, project.Inputf("the runtime workerd needs a folder with one of the files %s, and no command", wrangler.Files)
	}
	engine, _ := language.Parse(language.Workerd + "1") // it is in the table
	want := requirement{Runtime: engine}
	if s.Manifest.Base != "" {
		want.Runtime, _ = language.Parse(s.Manifest.Base) // the manifest has checked it
	}
	chosen := want.installed(opts)
	i := slices.IndexFunc(opts.Runtimes, func(r wire.Runtime) bool { return r.Name == chosen.base })
	if want.Name != language.Workerd {
		return nil, project.Inputf("a Worker cannot run on %s; remove base", s.Manifest.Base)
	} else if i < 0 {
		return nil, &MissingRuntimeError{Name: want.String(), Reason: "a Worker needs Cloudflare's engine, and the cluster has none"}
	}
	in := wrangler.Input{Function: s.Manifest.Name, Waive: s.Manifest.Waive}
	in.EngineDate = regexp.MustCompile(`^1\.(\d{4})(\d\d)(\d\d).*`).ReplaceAllString(opts.Runtimes[i].Current.Version, "$1-$2-$3")
	for _, file := range s.workerFiles(s.wranglerFile) {
		built, err := s.buildWorkers(ctx, file, started, opts)
		if err != nil {
			return nil, err
		}
		in.Workers = append(in.Workers, built...)
	}
	out, err := wrangler.Translate(in)
	if err != nil {
		return nil, &project.InputError{Err: err}
	}
	project.Sayf(opts.Output, "runtime workerd%s", chosen.text)
	for _, warning := range out.Warnings {
		project.Sayf(opts.Output, "warning: %s", warning)
	}
	s.mentionSecrets(out.Implied, opts)
	code := &Code{Runtime: runtimeinfo.Workerd, Implied: out.Implied, Plan: out.Plan, Artifacts: []Artifact{{Path: filepath.Join(opts.Dir, "worker.zip")}}}
	if err := packWorker(code.Artifacts[0].Path, out); err != nil {
		return nil, fmt.Errorf("pack the Worker: %w", err)
	}
	chosen.bind(code)
	return code, nil
}

// buildWorkers installs a project's packages, runs its build script, and bundles the Workers that come of its file.
func (s *Source) buildWorkers(ctx context.Context, file string, started time.Time, opts Options) (all []wrangler.Worker, _ error) {
	dir := filepath.Dir(file)
	pkg, err := s.installWorker(ctx, dir, opts)
	if err != nil {
		return nil, err
	}
	if err := s.runBuildScript(ctx, dir, pkg, opts); err != nil {
		return nil, err
	}
	configs, err := wrangler.ReadBuilt(file, s.workerEnv())
	if err != nil {
		return nil, &project.InputError{Err: err}
	}
	if err := s.checkBuiltEnv(configs[0]); err != nil {
		return nil, err
	}
	hasBuild := s.Manifest.Build != "" || pkg.Scripts["build"] != "" && !s.Manifest.NoInstall
	for _, c := range configs {
		w := wrangler.Worker{Config: c}
		var imports []string
		if c.Get("main").Exists() {
			var form []byte
			form, imports, err = bundleWorker(ctx, dir, c, opts)
			if err != nil {
				return nil, err
			}
			w.Form = bytes.NewReader(form)
		} else if !c.Get("assets.directory").Exists() {
			return nil, project.Inputf("%s has neither main nor assets.directory", c.File)
		}
		// Wrangler has run the file's own build command by now.
		built := hasBuild || c.Get("build.command").Exists()
		if err := s.checkGenerated(dir, generatedOf(dir, c, imports), started, built, opts); err != nil {
			return nil, err
		}
		all = append(all, w)
	}
	return all, nil
}

// checkBuiltEnv refuses what a build has made for another environment. It would run under this one's name.
func (s *Source) checkBuiltEnv(c *wrangler.Config) error {
	built := c.Get("targetEnvironment").Str
	if built == "" || built == s.workerEnv() {
		return nil
	}
	if s.workerEnv() != "" || s.Manifest.HasEnv(wrangler.EnvVariable) {
		return project.Inputf("%s was built for the environment %s, but %s selects %q; let the build use that variable", c.File, built, wrangler.EnvVariable, s.workerEnv())
	}
	return &Proposal{
		Cause:    project.Inputf("%s was built for the environment %s, which this deploy does not select", c.File, built),
		Settings: []wire.ProposedSetting{{Name: "env." + wrangler.EnvVariable, Value: built, Reason: "the project's build uses it"}},
	}
}

// bundleWorker returns the form that Wrangler would upload, and the paths of the files that it has bundled.
// A dry run needs neither an account nor a network.
func bundleWorker(ctx context.Context, dir string, c *wrangler.Config, opts Options) (_ []byte, imports []string, _ error) {
	own := npm.FindPackage(dir, "wrangler")
	installed, _ := npm.ReadPackage(cmp.Or(own, opts.Dir)) // without a version it does not fit
	command := []string{"node", filepath.Join(own, "bin", "wrangler.js")}
	version := cmp.Or(installed.Version, "0.0.0")
	spare := semver.NPM.Compare(version, oldestWrangler) < 0
	if spare {
		project.Sayf(opts.Output, "note: the project has no Wrangler %s or newer, so npx fetches %s", oldestWrangler, spareWrangler)
		command = []string{"npx", "--yes", "--prefix", opts.Dir, spareWrangler}
	}
	if err := tool.Need(command[0], "Wrangler"); err != nil {
		return nil, nil, err
	}
	form := filepath.Join(opts.Dir, "worker.form")
	defer os.Remove(form)
	cmd := tool.Command(ctx, dir, append(command, "deploy", "--dry-run", "--config", c.File, "--outfile", form)...)
	if c.Env != "" {
		cmd.Args = append(cmd.Args, "--env", c.Env)
	}
	metafile := filepath.Join(opts.Dir, "worker.meta")
	defer os.Remove(metafile)
	if spare || semver.NPM.Compare(version, listingWrangler) >= 0 {
		cmd.Args = append(cmd.Args, "--metafile", metafile)
	}
	cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { return strings.HasPrefix(v, wrangler.EnvVariable+"=") })
	cmd.Env = append(cmd.Env, "WRANGLER_SEND_METRICS=false", "WRANGLER_HIDE_BANNER=true")
	project.Sayf(opts.Output, "bundling %s with Wrangler", cmp.Or(c.Get("name").Str, c.File))
	if said, err := cmd.CombinedOutput(); err != nil {
		if main := c.Get("main").Str; !project.Exists(c.Path(main)) && !c.Get("build.command").Exists() {
			err = fmt.Errorf("%w; if a command makes %s, set it as build in %s", err, main, manifest.FileName)
		}
		return nil, nil, fmt.Errorf("wrangler: %w\n%s", err, bytes.TrimSpace(regexp.MustCompile("\x1b\\[[0-9;]*m").ReplaceAll(said, nil)))
	}
	meta, _ := os.ReadFile(metafile) // there is none with no_bundle
	for _, name := range gjson.GetBytes(meta, "inputs.@keys").Array() {
		imports = append(imports, c.Path(name.Str))
	}
	content, err := os.ReadFile(form)
	return content, imports, err
}

// mentionSecrets names the secrets that the Worker has in development, because Wrangler's file need not list them.
func (s *Source) mentionSecrets(implied *manifest.Implied, opts Options) {
	complete := manifest.Manifest{FunctionSpec: s.Manifest.Complete(implied)}
	var names []string
	for _, file := range []string{".dev.vars", ".dev.vars.example"} {
		text, _ := project.ReadText(filepath.Dir(s.wranglerFile), file) // it only gives a hint
		for _, m := range regexp.MustCompile(`(?m)^(\w+) *=`).FindAllStringSubmatch(text, 100) {
			if !complete.HasEnv(m[1]) && !slices.Contains(names, m[1]) {
				names = append(names, m[1])
			}
		}
	}
	if names != nil {
		project.Sayf(opts.Output, "note: .dev.vars is not deployed; if the Worker needs %s, use `covey secret set`, and list them under secrets in %s",
			strings.Join(names, ", "), manifest.FileName)
	}
}

func packWorker(path string, out *wrangler.Output) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := archive.NewWriter(f)
	for _, name := range slices.Sorted(maps.Keys(out.Files)) {
		content := out.Files[name].Content
		if source := out.Files[name].Source; source != "" {
			content, err = os.ReadFile(source)
		}
		if err == nil {
			err = w.AddContent(archive.File{Name: name}, bytes.NewReader(content))
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, w.Close(), f.Close())
}
