package cloudflare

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

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/npm"
	"github.com/covey-dev/covey/project/tool"
)

const (
	// oldestWrangler is the first release that is known to have --outfile.
	oldestWrangler = "3.114.0"
	// listingWrangler is the first that is known to have --metafile, which lists the files of a bundle.
	listingWrangler = "4.15.0"
	// spareWrangler bundles a project that has none that fits.
	spareWrangler = "wrangler@4"
)

// beforeBuild installs the packages that a Worker's build command needs. It does nothing for other sources.
func beforeBuild(ctx context.Context, of *builder.Source, opts builder.Options) error {
	s := source{of}
	m := s.Manifest
	mayBeWorker := m.Command == "" && (m.Runtime == "" || m.Runtime == runtimeinfo.Workerd)
	if m.Build == "" || m.NoInstall || !mayBeWorker {
		return nil
	}
	dir := project.Resolve(project.RealPath(s.Dir), filepath.FromSlash(m.Code))
	first := project.Find(dir, wrangler.Files)
	if first == "" {
		return nil
	}
	for _, file := range s.files(filepath.Join(dir, first)) {
		if _, err := s.installWorker(ctx, filepath.Dir(file), opts); err != nil {
			return err
		}
	}
	return nil
}

// installWorker installs the packages of the project in dir, unless they are there. It returns its package.json.
func (s source) installWorker(ctx context.Context, dir string, opts builder.Options) (npm.Package, error) {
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

// pack builds the Workers, and packages what the runtime needs of them. first is the first one's Wrangler file.
func pack(ctx context.Context, of *builder.Source, first string, started time.Time, opts builder.Options) (*builder.Code, error) {
	s := source{of}
	if first == "" {
		return nil, project.Inputf("the runtime workerd needs a folder with one of the files %s, and no command", wrangler.Files)
	}
	want, _ := language.Parse(language.Workerd + "1") // it is in the table
	if s.Manifest.Base != "" {
		want, _ = language.Parse(s.Manifest.Base) // the manifest has checked it
	}
	engine, installed := builder.FindBase(want, opts)
	if want.Name != language.Workerd {
		return nil, project.Inputf("a Worker cannot run on %s; remove base", s.Manifest.Base)
	} else if !installed {
		return nil, &builder.MissingRuntimeError{Name: want.String(), Reason: "a Worker needs Cloudflare's engine, and the cluster has none"}
	}
	in := wrangler.Input{Function: s.Manifest.Name, Waive: s.Manifest.Waive, List: s.Selection.List}
	in.EngineDate = regexp.MustCompile(`^1\.(\d{4})(\d\d)(\d\d).*`).ReplaceAllString(engine.Current.Version, "$1-$2-$3")
	for _, file := range s.files(first) {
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
	var hazards []manifest.Hazard
	for _, dir := range slices.Sorted(maps.Keys(out.Assets)) {
		hazards = append(hazards, s.PublicHazards(ctx, builder.Tree{Dir: dir, FS: os.DirFS(dir), Files: out.Assets[dir]})...)
	}
	if err := s.Refuse(hazards...); err != nil {
		return nil, err
	}
	project.Sayf(opts.Output, "runtime workerd on the managed %s (%s)", engine.Name, engine.Current.Version)
	for _, warning := range out.Warnings {
		project.Sayf(opts.Output, "warning: %s", warning)
	}
	s.mentionSecrets(filepath.Dir(first), out.Implied, opts)
	code := &builder.Code{Runtime: runtimeinfo.Workerd, Implied: out.Implied, Plan: out.Plan, Artifacts: []builder.Artifact{{Path: filepath.Join(opts.Dir, "worker.zip")}}}
	if err := packWorker(code.Artifacts[0].Path, out); err != nil {
		return nil, fmt.Errorf("pack the Worker: %w", err)
	}
	engine.Bind(code)
	return code, nil
}

// buildWorkers installs a project's packages, runs its build script, and bundles the Workers that come of its file.
func (s source) buildWorkers(ctx context.Context, file string, started time.Time, opts builder.Options) (all []wrangler.Worker, _ error) {
	dir := filepath.Dir(file)
	pkg, err := s.installWorker(ctx, dir, opts)
	if err != nil {
		return nil, err
	}
	if s.Manifest.Build == "" && !s.Manifest.NoInstall {
		if err := npm.Build(ctx, dir, pkg, opts.Output, opts.WillWrite); err != nil {
			return nil, err
		}
	}
	configs, err := wrangler.ReadBuilt(file, s.env())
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
func (s source) checkBuiltEnv(c *wrangler.Config) error {
	built := c.Get("targetEnvironment").Str
	if built == "" || built == s.env() {
		return nil
	}
	if s.env() != "" || s.Manifest.HasEnv(wrangler.EnvVariable) {
		return project.Inputf("%s was built for the environment %s, but %s selects %q; let the build use that variable", c.File, built, wrangler.EnvVariable, s.env())
	}
	return &builder.Proposal{
		Cause:    project.Inputf("%s was built for the environment %s, which this deploy does not select", c.File, built),
		Settings: []wire.ProposedSetting{{Name: "env." + wrangler.EnvVariable, Value: built, Reason: "the project's build uses it"}},
	}
}

// bundleWorker returns the form that Wrangler would upload, and the paths of the files that it has put in.
// A dry run needs neither an account nor a network.
func bundleWorker(ctx context.Context, dir string, c *wrangler.Config, opts builder.Options) (_ []byte, imports []string, _ error) {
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
	imports, unknown := importsOf(c, meta)
	for _, name := range unknown {
		project.Sayf(opts.Output, "warning: the Worker imports %s by an alias, so Covey cannot tell whether it is current; import it by its path", name)
	}
	content, err := os.ReadFile(form)
	return content, append(imports, c.FoundModules(content)...), err
}

// mentionSecrets names the secrets that the Worker has in development, because Wrangler's file need not list them.
func (s source) mentionSecrets(dir string, implied *manifest.Implied, opts builder.Options) {
	complete := manifest.Manifest{FunctionSpec: s.Manifest.Complete(implied)}
	var names []string
	for _, file := range []string{".dev.vars", ".dev.vars.example"} {
		text, _ := project.ReadText(dir, file) // it only gives a hint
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
