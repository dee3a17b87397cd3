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

	"deps.dev/util/semver"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cmd/covey/manifest"
	"github.com/covey-dev/covey/cmd/covey/workers"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file packages a Wrangler project.

const (
	// oldestWrangler is the first release that is known to have --outfile.
	oldestWrangler = "3.114.0"
	// spareWrangler bundles a project that has none that fits.
	spareWrangler = "wrangler@4"
)

// nameOfWorker returns the name in a folder's Wrangler file, if a function can have it.
func nameOfWorker(dir string) string {
	file := (&project{dir: dir}).find(workers.Files)
	if file == "" {
		return ""
	}
	c, err := workers.Read(filepath.Join(dir, file), "")
	if err != nil || state.CheckFunctionName(state.FunctionName(c.Get("name").Str)) != nil {
		return "" // the build reports an error
	}
	return c.Get("name").Str
}

// workerEnv returns the environment of Wrangler's files that the function or the shell selects.
func (s *Source) workerEnv() string {
	if env, stated := s.Manifest.Env[workers.EnvVariable]; stated {
		return env
	}
	return os.Getenv(workers.EnvVariable)
}

// useWorker chooses Cloudflare's engine.
func (p *project) useWorker(file string) error {
	c, err := workers.Read(filepath.Join(p.dir, file), p.source.workerEnv())
	if err != nil {
		return &InputError{err}
	}
	pages := c.Get("pages_build_output_dir").Str
	usual := regexp.MustCompile(`wrangler deploy\b[^&;|]* (?:--env[ =]|-e )([\w-]+)`).FindStringSubmatch(p.npm.Scripts["deploy"])
	undecided := c.Env == "" && !p.m.HasEnv(workers.EnvVariable)
	switch {
	case pages != "" && (p.find("functions") != "" || exists(filepath.Join(c.Path(pages), "_worker.js"))):
		return inputf("%s describes Cloudflare Pages with Functions; make it a Worker with assets, as Cloudflare's guide to migrating from Pages says", file)
	case pages != "":
		return propose(p.dir, file+" for Pages", staticSite("it has no code"), wire.ProposedSetting{Name: "code", Value: pages, Reason: "these are its files"})
	case filepath.Ext(c.Get("main").Str) == ".py":
		return inputf("%s describes a Python Worker, which only Cloudflare runs; call your code from a handler(event, context), and set runtime: python", file)
	case undecided && usual != nil && slices.Contains(c.Envs, usual[1]):
		return &Proposal{
			Cause:    inputf("%s has the environments %q, and nothing selects one", file, c.Envs),
			Settings: []wire.ProposedSetting{{Name: "env." + workers.EnvVariable, Value: usual[1], Reason: `the project's deploy script uses it; "" selects the top level`}},
		}
	case undecided && len(c.Envs) > 0:
		sayf(p.Output, "note: using the top level of %s; for one of %q, set env.%s", file, c.Envs, workers.EnvVariable)
	}
	p.m.Runtime = runtimeinfo.Workerd
	p.because = file + " describes a Worker"
	p.source.wranglerFile = c.File
	return nil
}

// worker builds the Workers, and packages what the runtime needs of them.
func (s *Source) worker(ctx context.Context, opts Options) (*Code, error) {
	if s.wranglerFile == "" {
		return nil, inputf("the runtime workerd needs a folder with one of the files %s, and no command", workers.Files)
	}
	engine, _ := language.Parse(language.Workerd + "1") // it is in the table
	want := requirement{Runtime: engine}
	if s.Manifest.Base != "" {
		want.Runtime, _ = language.Parse(s.Manifest.Base) // the manifest has checked it
	}
	chosen := want.installed(opts)
	i := slices.IndexFunc(opts.Runtimes, func(r wire.Runtime) bool { return r.Name == chosen.base })
	if want.Name != language.Workerd {
		return nil, inputf("a Worker cannot run on %s; remove base", s.Manifest.Base)
	} else if i < 0 {
		return nil, &MissingRuntimeError{Name: want.String(), Reason: "a Worker needs Cloudflare's engine, and the cluster has none"}
	}
	in := workers.Input{Function: s.Manifest.Name, Waive: s.Manifest.Waive}
	in.EngineDate = regexp.MustCompile(`^1\.(\d{4})(\d\d)(\d\d).*`).ReplaceAllString(opts.Runtimes[i].Current.Version, "$1-$2-$3")
	for _, file := range append([]string{s.wranglerFile}, s.Manifest.Workers...) {
		built, err := s.buildWorkers(ctx, resolve(realPath(s.Dir), file), opts)
		if err != nil {
			return nil, err
		}
		in.Workers = append(in.Workers, built...)
	}
	out, err := workers.Translate(in)
	if err != nil {
		return nil, &InputError{err}
	}
	sayf(opts.Output, "runtime workerd%s", chosen.text)
	for _, warning := range out.Warnings {
		sayf(opts.Output, "warning: %s", warning)
	}
	s.mentionSecrets(out.Implied, opts)
	code := &Code{Runtime: runtimeinfo.Workerd, Implied: out.Implied, Artifacts: []Artifact{{Path: filepath.Join(opts.Dir, "worker.zip")}}}
	if err := packWorker(code.Artifacts[0].Path, out); err != nil {
		return nil, fmt.Errorf("pack the Worker: %w", err)
	}
	chosen.bind(code)
	return code, nil
}

// buildWorkers installs a project's packages, runs its build script, and bundles the Workers that come of its file.
func (s *Source) buildWorkers(ctx context.Context, file string, opts Options) (all []workers.Worker, _ error) {
	dir := filepath.Dir(file)
	npm, err := readPackageJSON(dir)
	if err != nil {
		return nil, err
	}
	opts.willWrite()
	if npm.text != "" && !s.Manifest.NoInstall {
		p, err := findNodeProject(dir)
		if err == nil {
			err = p.installForBuild(ctx, npm, opts)
		}
		if err == nil {
			err = s.runBuildScript(ctx, dir, npm, opts)
		}
		if err != nil {
			return nil, err
		}
	}
	configs, err := workers.ReadBuilt(file, s.workerEnv())
	if err != nil {
		return nil, &InputError{err}
	}
	for _, c := range configs {
		w := workers.Worker{Config: c}
		if c.Get("main").Exists() {
			form, err := bundleWorker(ctx, dir, c, opts)
			if err != nil {
				return nil, err
			}
			w.Form = bytes.NewReader(form)
		} else if !c.Get("assets.directory").Exists() {
			return nil, inputf("%s has neither main nor assets.directory", c.File)
		}
		all = append(all, w)
	}
	return all, nil
}

// bundleWorker returns the form that Wrangler would upload. A dry run needs neither an account nor a network.
func bundleWorker(ctx context.Context, dir string, c *workers.Config, opts Options) ([]byte, error) {
	own := findPackage(dir, "wrangler")
	installed, _ := readPackageJSON(cmp.Or(own, opts.Dir)) // without a version it does not fit
	command := []string{"node", filepath.Join(own, "bin", "wrangler.js")}
	if semver.NPM.Compare(cmp.Or(installed.Version, "0.0.0"), oldestWrangler) < 0 {
		sayf(opts.Output, "note: the project has no Wrangler %s or newer, so npx fetches %s", oldestWrangler, spareWrangler)
		command = []string{"npx", "--yes", "--prefix", opts.Dir, spareWrangler}
	}
	if err := needTool(command[0], "Wrangler"); err != nil {
		return nil, err
	}
	form := filepath.Join(opts.Dir, "worker.form")
	defer os.Remove(form)
	cmd := tool(ctx, dir, append(command, "deploy", "--dry-run", "--config", c.File, "--outfile", form)...)
	if c.Env != "" {
		cmd.Args = append(cmd.Args, "--env", c.Env)
	}
	cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool { return strings.HasPrefix(v, workers.EnvVariable+"=") })
	cmd.Env = append(cmd.Env, "WRANGLER_SEND_METRICS=false", "WRANGLER_HIDE_BANNER=true")
	sayf(opts.Output, "bundling %s with Wrangler", cmp.Or(c.Get("name").Str, c.File))
	if said, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("wrangler: %w\n%s", err, bytes.TrimSpace(regexp.MustCompile("\x1b\\[[0-9;]*m").ReplaceAll(said, nil)))
	}
	return os.ReadFile(form)
}

// mentionSecrets names the secrets that the Worker has in development, because Wrangler's file need not list them.
func (s *Source) mentionSecrets(implied *manifest.Implied, opts Options) {
	complete := manifest.Manifest{FunctionSpec: s.Manifest.Complete(implied)}
	var names []string
	for _, file := range []string{".dev.vars", ".dev.vars.example"} {
		text, _ := readText(filepath.Dir(s.wranglerFile), file) // it only gives a hint
		for _, m := range regexp.MustCompile(`(?m)^(\w+) *=`).FindAllStringSubmatch(text, 100) {
			if !complete.HasEnv(m[1]) && !slices.Contains(names, m[1]) {
				names = append(names, m[1])
			}
		}
	}
	if names != nil {
		sayf(opts.Output, "note: .dev.vars is not deployed; if the Worker needs %s, use `covey secret set`, and list them under secrets in %s",
			strings.Join(names, ", "), manifest.FileName)
	}
}

func packWorker(path string, out *workers.Output) error {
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
