package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/build"
	"github.com/covey-dev/covey/node/build/manifest"
	"github.com/covey-dev/covey/node/build/pull"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// deployFlags holds the flags of `covey deploy`.
type deployFlags struct {
	function  functionFlags
	platforms []string
	registry  pull.Options
	keepLive  bool
	noCheck   bool
	prune     bool
	dryRun    bool
	force     bool
	profile   *string
	confirm   func(format string, args ...any) error
	failOn    string
}

// deployCommand is `covey deploy`. Its flags cannot be set in the environment, because
// a function's configuration must not depend on the user's shell.
func deployCommand(sess *session) *cobra.Command {
	d := &deployFlags{}
	cmd := &cobra.Command{
		Use:   "deploy [[[APP/]NAME] PATH]",
		Short: "Deploy an app or a function",
		Long: `Deploy the app that a covey.yaml describes, or one function, as one release.

Covey prints its plan, runs the app's migration, uploads the code that has changed, and starts
one instance of each new version. Then it changes the versions, triggers and sources all at once. If anything
fails before that, nothing live has changed. An identical deploy changes nothing.

A covey.yaml with the key "functions" describes a whole app, which its key "app" or --app
must name. The deploy removes the functions and triggers that the file lacks, and asks
before it deletes any data. It never deletes a queue, a table or another source.
It also asks before it overwrites a canary, a change made by hand, or a deploy from another
project or profile.
For one function, it only lists the function's other triggers; --prune deletes them.

PATH is a directory or a single file: an executable, a .wasm module, a .py, .js or .ts
file, or an AWS Lambda zip. Covey detects the runtime, compiles Go and TypeScript, and
installs what requirements.txt, pyproject.toml or package.json lists, for the nodes'
platform. It leaves out the files in .coveyignore. PATH defaults to the current directory,
and NAME to the name in covey.yaml or else that of PATH.

With --image, the code is a container image, from a registry, a docker save archive or an
OCI layout. This command pulls it with Docker's credentials and uploads the layers that the
app lacks, so nodes never contact the registry. A single argument is then the NAME, and no
covey.yaml is read, unless it starts with . or /.

Flags override the covey.yaml of one function. Anything you
leave out gets its default, and Covey prints the settings that change. To change only some,
use covey function update.

Covey first starts one instance of a new version. If that fails, nothing is deployed. Before
the traffic moves, it starts as many as the current version is using, where memory allows.`,
		Example: `  covey deploy                                # the app in ./covey.yaml
  covey deploy --profile staging --dry-run
  covey deploy ./resize                       # settings come from ./resize/covey.yaml
  covey deploy hello ./hello
  covey deploy shop/resize ./resize --memory 512MiB --timeout 1m --max-instances 8 --set idempotent=true
  covey deploy hello ./hello --env GREETING=hi --env-file prod.env
  covey deploy report ./report --runtime python --handler main.handler
  covey deploy site ./site --domains www.example.com
  covey deploy legacy function.zip --handler lambda_function.lambda_handler
  covey deploy web --image nginx:1.27
  covey deploy report --image ./report.tar --handler app.handler
  covey deploy report ./report --set nodeSelector.disk=ssd
  covey deploy hello ./hello --platform linux/amd64,linux/arm64`,
		Args: between(0, 2, "at most a NAME and a PATH"),
		RunE: func(cmd *cobra.Command, args []string) error { return deploy(sess, cmd, d, orHere(args)) },
	}
	d.function.register(cmd, new(manifest.Manifest).Settings())
	versionFlags(cmd, &d.keepLive, &d.noCheck)
	failOnFlag(cmd, &d.failOn)
	d.profile, d.confirm = profileFlag(cmd), sess.confirmation(cmd)
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "print the plan, and change nothing")
	cmd.Flags().BoolVar(&d.force, "redeploy", false, "create new versions even of unchanged functions")
	cmd.Flags().BoolVar(&d.prune, "prune", false, "delete the function's triggers that are not in covey.yaml")
	cmd.Flags().StringSliceVar(&d.platforms, "platform", nil, "OS/ARCH targets to build for (default those of the nodes)")
	registryFlags(cmd, &d.registry)
	return cmd
}

// orHere returns args, or the current directory if there are none.
func orHere(args []string) []string {
	if len(args) == 0 {
		return []string{"."}
	}
	return args
}

func profileFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("profile", "", "apply the overrides under this name in the profiles of covey.yaml")
}

func deploy(sess *session, cmd *cobra.Command, d *deployFlags, args []string) error {
	if cmd.Flags().Changed("image") && len(args) == 1 && !strings.HasPrefix(args[0], ".") && !filepath.IsAbs(args[0]) {
		if _, err := os.Stat(manifest.FileName); err == nil {
			sess.say("note: ./%s is not read; add . after the name to use it", manifest.FileName)
		}
		args = []string{args[0], ""}
	}
	r := &release{session: sess, deployFlags: d}
	defer r.close()
	var err error
	if r.file, r.sources, err = d.function.load(args[len(args)-1], *d.profile); err != nil {
		return err
	} else if r.app, err = nameOf(sess, cmd, args, r.file); err != nil {
		return err
	} else if r.c, err = sess.connect(cmd); err != nil {
		return err
	}
	defer r.c.Close()
	return r.deploy(cmd.Context())
}

// deploy runs the steps of a release, as far as the flags allow, and prints the result.
func (r *release) deploy(ctx context.Context) error {
	if err := r.buildWithRuntimes(ctx); err != nil {
		return err
	}
	if r.spec.Profile, r.spec.Migration = *r.profile, r.file.Migration; len(r.sources) > 0 {
		r.spec.Project = gitProject(ctx, r.sources[0].Dir)
	}
	if err := r.compare(ctx); err != nil {
		return err
	}
	if r.file.Whole && len(r.plan.Steps) > 0 {
		r.say("plan for app %s:", r.app)
	}
	risks := showPlan(r.session, r.plan)
	if len(r.plan.Steps) == 0 {
		r.say("nothing has changed")
	}
	if r.dryRun {
		return printRelease(r.session, r.plan, "")
	} else if len(risks) > 0 {
		if err := r.confirm("%s", strings.Join(risks, ", and ")); err != nil {
			return err
		}
	}
	steps := []func(context.Context) error{r.stage}
	if !r.keepLive {
		steps = append(steps, r.commit)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := r.print(ctx); err != nil {
		return err
	}
	r.showCalls(ctx)
	return nil
}

// print prints the version of a single function, the versions that --keep-live has created, or the release.
func (r *release) print(ctx context.Context) error {
	if !r.file.Whole {
		version := r.staged[r.spec.Only]
		if version == nil {
			live, err := r.c.Version(ctx, r.app, r.spec.Only, r.plan.Versions[r.spec.Only])
			if err != nil {
				return err
			}
			version = &wire.Deployed{Version: *live}
		}
		return printVersion(r.session, version)
	} else if !r.keepLive {
		return printRelease(r.session, r.plan, "")
	}
	versions := map[string]uint64{}
	for _, name := range slices.Sorted(maps.Keys(r.staged)) {
		if versions[name] = r.staged[name].Number; !r.json() {
			fmt.Fprintf(r.env.Stdout, "%s/%s:%d\n", r.app, name, versions[name])
		}
	}
	if r.plan.Versions = versions; r.json() {
		return r.printJSON(r.plan)
	}
	return nil
}

// versionFlags registers the flags of the commands that create a version.
func versionFlags(cmd *cobra.Command, keepLive, noCheck *bool) {
	cmd.Flags().BoolVar(keepLive, "keep-live", false, "create the version, and change nothing live")
	cmd.Flags().BoolVar(noCheck, "no-check", false, "do not start the versions before they go live")
}

// showChanges prints a new version's changed settings and warnings.
func showChanges(sess *session, version *wire.Deployed) {
	for _, c := range version.Changes {
		switch {
		case c.To == "":
			sess.say("removed %s", strings.TrimSuffix(c.Setting+": was "+c.From, ": was "+wire.Redacted))
		case c.From == "":
			sess.say("added %s", strings.TrimSuffix(c.Setting+": "+c.To, ": "+wire.Redacted))
		case c.To == wire.Redacted:
			sess.say("changed %s", c.Setting)
		default:
			sess.say("changed %s: %s -> %s", c.Setting, c.From, c.To)
		}
	}
	showVersion(sess, version)
}

// showVersion prints the warnings about a new version.
func showVersion(sess *session, version *wire.Deployed) {
	if version.Number == 1 && version.Spec.Concurrency == 0 && version.Spec.Runtime != manifest.NodeJS {
		sess.say("concurrent calls share an instance; `concurrency: 1` in %s, or --concurrency 1, turns that off", manifest.FileName)
	}
	for _, warning := range version.Warnings {
		sess.say("warning: %s", warning)
	}
	showScan(sess, version.Scan)
}

func printVersion(sess *session, version *wire.Deployed) error {
	return sess.printLine(version, "%s/%s:%d", version.App, version.Function, version.Number)
}

// nameOf returns the app of a deploy with these arguments, and names a single function. An APP/
// prefix overrides all other names of the app.
func nameOf(sess *session, cmd *cobra.Command, args []string, file *manifest.App) (app string, err error) {
	if len(args) == 1 || !strings.Contains(args[0], "/") {
		err = sess.chooseAppOf(cmd, args[len(args)-1], file)
	}
	switch path := args[len(args)-1]; {
	case err != nil:
		return "", err
	case file.Whole && len(args) > 1:
		return "", usagef("%s describes a whole app, so leave out the name %s", filepath.Join(path, manifest.FileName), args[0])
	case file.Whole:
		return sess.appName, nil
	case len(args) > 1 && strings.HasPrefix(args[0], "."):
		return "", usagef("%s is not a name; to deploy several functions, list them under functions in one %s", args[0], manifest.FileName)
	case len(args) > 1:
		file.Functions[0].Name = args[0]
	case file.Functions[0].Name == "":
		if file.Functions[0].Name = nameOfPath(path); file.Functions[0].Name == "" {
			return "", usagef("%s: the function has no name: pass one before the path, or set name in %s", path, manifest.FileName)
		}
	}
	app, file.Functions[0].Name, err = sess.parseName(file.Functions[0].Name)
	return app, err
}

// nameOfPath returns the name of a folder or a file up to its first dot, or "" if a function cannot have that name.
func nameOfPath(path string) string {
	absolute, _ := filepath.Abs(path) // it was just read
	name, _, _ := strings.Cut(filepath.Base(absolute), ".")
	if state.CheckFunctionName(state.FunctionName(name)) != nil {
		return ""
	}
	return name
}

// functionFlags override a function's covey.yaml, in `covey deploy` and `covey run`.
type functionFlags struct {
	settings settingFlags
	envFile  string
}

func (f *functionFlags) register(cmd *cobra.Command, settings setting.List) {
	f.settings = addSettings(cmd, settings, "runtime", "handler", "command", "image", "env", "domains",
		"memory", "timeout", "concurrency", "minInstances", "maxInstances")
	cmd.Flags().StringVar(&f.envFile, "env-file", "", "file of environment variables, one NAME=VALUE per line")
}

// load reads the app or the function at path, and applies the flags to a function's manifest.
func (f *functionFlags) load(path, profile string) (*manifest.App, []*build.Source, error) {
	file, sources, err := build.Load(path, profile)
	if err != nil {
		return nil, nil, inputError(err)
	} else if !file.Whole {
		return file, sources, f.apply(sources[0])
	}
	for _, s := range new(manifest.Manifest).Settings() {
		if f.settings.Has(s) || f.envFile != "" && s.Name == "env" {
			return nil, nil, usagef("%s applies to one function, but %s describes an app; set it under defaults, or in a profile", f.settings.Spell(s), manifest.FileName)
		}
	}
	return file, sources, nil
}

func (f *functionFlags) apply(src *build.Source) error {
	flags, err := f.override(src.Manifest)
	if flags.Has(setting.Setting{Name: "image"}) {
		src.ImageDir = "."
	}
	if err == nil && flags.Has(setting.Setting{Name: "layers"}) {
		for i, layer := range src.Manifest.Layers { // a flag's paths start in the working directory
			src.Manifest.Layers[i], _ = filepath.Abs(layer)
		}
	}
	return err
}

// override applies the flags to m and returns them.
func (f *functionFlags) override(m *manifest.Manifest) (settingFlags, error) {
	flags := maps.Clone(f.settings)
	if f.envFile != "" {
		lines, err := readLines(f.envFile)
		if err != nil {
			return nil, err
		}
		flags["env"] = &settingFlag{texts: append(lines, flags["env"].texts...)} // --env overrides the file.
	}
	if err := m.Override(flags); err != nil {
		return nil, &usageError{err}
	}
	return flags, nil
}

// inputError converts a build.InputError to a usage error.
func inputError(err error) error {
	if _, ok := errors.AsType[*build.InputError](err); ok {
		return &usageError{err}
	}
	return err
}

// readLines returns the assignments in an env file, without "export" and enclosing quotes.
func readLines(path string) (lines []string, err error) {
	if _, err := os.Stat(path); err != nil {
		return nil, fmt.Errorf("read env file: %w", err)
	}
	text, err := archive.ReadText(os.DirFS(filepath.Dir(path)), filepath.Base(path))
	if err != nil {
		return nil, fmt.Errorf("read env file: %w", err)
	}
	quoted := regexp.MustCompile(`^(\w+=)(?:"([^"]*)"|'([^']*)')$`)
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, quoted.ReplaceAllString(strings.TrimPrefix(line, "export "), "$1$2$3"))
		}
	}
	return lines, nil
}

// upload sends one artifact, with a progress bar on a terminal.
func upload(ctx context.Context, sess *session, c *client.Client, app string, artifact build.Artifact) (wire.Artifact, error) {
	info, err := os.Stat(artifact.Path)
	if err != nil {
		return wire.Artifact{}, fmt.Errorf("read code: %w", err)
	}
	open := func() (io.ReadCloser, error) {
		f, err := os.Open(artifact.Path)
		if err != nil {
			return nil, err
		}
		return withProgress(sess, f, "upload", info.Size()), nil
	}
	stored, err := c.UploadFor(ctx, app, wire.Blob{Size: uint64(info.Size())}, open)
	if err != nil {
		return wire.Artifact{}, fmt.Errorf("upload code: %w", err)
	}
	return wire.Artifact{OS: artifact.OS, Arch: artifact.Arch, Digest: stored.Digest, Size: uint64(stored.Size)}, nil
}

// withProgress shows a progress bar on a terminal while r is read.
func withProgress(sess *session, r io.ReadCloser, what string, size int64) io.ReadCloser {
	if sess.json() || !terminal(sess.env.Stderr) {
		return r
	}
	return &progressReader{r, progressbar.NewOptions64(size, progressbar.OptionSetWriter(unescaped(sess.env.Stderr)), progressbar.OptionShowBytes(true),
		progressbar.OptionSetDescription(what), progressbar.OptionClearOnFinish(), progressbar.OptionThrottle(100*time.Millisecond))}
}

type progressReader struct {
	io.ReadCloser
	bar *progressbar.ProgressBar
}

func (m *progressReader) Read(p []byte) (int, error) {
	n, err := m.ReadCloser.Read(p)
	_ = m.bar.Add(n) // a display error must not fail the upload
	return n, err
}
