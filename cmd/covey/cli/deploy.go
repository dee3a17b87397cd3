package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cmd/covey/cli/build"
	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/cmd/covey/cli/pull"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// deployFlags holds the flags of `covey deploy`.
type deployFlags struct {
	function  functionFlags
	platforms []string
	registry  pull.Options
	warmUp
	keepLive bool
	noCheck  bool
	prune    bool
	failOn   string
}

// deployCommand is `covey deploy`. Its flags cannot be set in the environment, because
// a function's configuration must not depend on the user's shell.
func deployCommand(sess *session) *cobra.Command {
	d := &deployFlags{}
	cmd := &cobra.Command{
		Use:   "deploy [[[APP/]NAME] PATH]",
		Short: "Deploy a function",
		Long: `Create a new version of a function and point the alias "live" to it.

PATH is a directory or a single file: an executable, a .wasm module, a .py, .js or .ts
file, or an AWS Lambda zip. Covey detects the runtime, compiles Go and TypeScript, and
installs what requirements.txt, pyproject.toml or package.json lists, for the nodes'
platform. It leaves out the files in .coveyignore. PATH defaults to the current directory.

With --image, the code is a container image, from a registry, a docker save archive or an
OCI layout. This command pulls it with Docker's credentials and uploads the layers that the
app lacks, so nodes never contact the registry. A single argument is then the NAME, and no
covey.yaml is read, unless it starts with . or /.

The directory's covey.yaml describes the function, and flags override it. Anything you
leave out gets its default, and Covey prints the settings that change. To change only some,
use covey function update.

The cluster first starts one instance. If that fails, the command prints the function's
error and exits with 1, and the old version keeps serving.

Covey then creates the triggers in covey.yaml and any missing sources. It lists the
function's other triggers; --prune deletes them.

With --warm, Covey first starts the new version on as many nodes as the current one is
warm on. If those instances fail to start, "live" does not move.`,
		Example: `  covey deploy ./resize                       # settings come from ./resize/covey.yaml
  covey deploy hello ./hello
  covey deploy shop/resize ./resize --memory 512MiB --timeout 1m --max 8 --idempotent
  covey deploy hello ./hello --env GREETING=hi --env-file prod.env
  covey deploy report ./report --runtime python --handler main.handler
  covey deploy site ./site --domains www.example.com
  covey deploy legacy function.zip --handler lambda_function.lambda_handler
  covey deploy web --image nginx:1.27
  covey deploy report --image ./report.tar --command app.handler
  covey deploy hello ./hello --warm auto      # live moves once the new version is warm
  covey deploy report ./report --node-selector disk=ssd
  covey deploy hello ./hello --platform linux/amd64,linux/arm64`,
		Args: between(0, 2, "at most a NAME and a PATH"),
		RunE: func(cmd *cobra.Command, args []string) error { return deploy(sess, cmd, d, orHere(args)) },
	}
	d.function.register(cmd, new(manifest.Manifest).Settings())
	d.warmUp.register(cmd, &sess.printer)
	versionFlags(cmd, &d.keepLive, &d.noCheck)
	failOnFlag(cmd, &d.failOn)
	cmd.Flags().BoolVar(&d.prune, "prune", false, "delete the function's triggers that are not in covey.yaml")
	cmd.Flags().StringSliceVar(&d.platforms, "platform", nil, "OS/ARCH targets to build for (default those of the nodes)")
	cmd.Flags().StringVar(&d.registry.CAFile, "registry-ca", "", "PEM file with the CA of the image's registry, in addition to the system's and Docker's")
	cmd.Flags().BoolVar(&d.registry.Insecure, "insecure-registry", false, "pull the image over plain HTTP, or without verifying the registry's certificate")
	return cmd
}

// orHere returns args, or the current directory if there are none.
func orHere(args []string) []string {
	if len(args) == 0 {
		return []string{"."}
	}
	return args
}

// deploy builds, uploads and only then creates the version, so an interrupted deploy
// leaves only unreferenced blobs.
func deploy(sess *session, cmd *cobra.Command, d *deployFlags, args []string) error {
	if d.keepLive && d.wanted() {
		return usagef("--warm and --keep-live cannot be used together")
	}
	if err := d.warmUp.check(); err != nil {
		return err
	}
	if cmd.Flags().Changed("image") && len(args) == 1 && !strings.HasPrefix(args[0], ".") && !filepath.IsAbs(args[0]) {
		if _, err := os.Stat(manifest.FileName); err == nil {
			sess.say("note: ./%s is not read; add . after the name to use it", manifest.FileName)
		}
		args = []string{args[0], ""}
	}
	src, err := d.function.load(args[len(args)-1])
	if err != nil {
		return err
	}
	app, name, err := nameOf(sess, cmd, args[:len(args)-1], src)
	if err != nil {
		return err
	}
	c, err := sess.connect(cmd)
	if err != nil {
		return err
	}
	defer c.Close()
	triggers := &triggerPlan{}
	if src.HasManifest || len(src.Manifest.Domains) > 0 {
		if err := src.Manifest.RouteDomains(name); err != nil {
			return &usageError{err}
		}
		if triggers, err = planTriggers(cmd.Context(), c, src.Manifest, app, name); err != nil {
			return err
		}
		triggers.show(sess, d.prune)
	}
	spec, err := buildAndUpload(cmd.Context(), sess, c, app, src, d)
	if err != nil {
		return err
	}
	request := wire.DeployRequest{FunctionSpec: spec, KeepLive: d.keepLive, NoCheck: d.noCheck, FailOn: d.failOn}
	if err := triggers.createSources(cmd.Context(), c); err != nil {
		return err
	}
	var version *wire.Deployed
	if d.wanted() {
		version, err = d.warmUp.deploy(cmd.Context(), c, app, name, request)
	} else {
		version, err = c.Deploy(cmd.Context(), app, name, request)
	}
	if err != nil {
		return fmt.Errorf("deploy %s/%s: %w", app, name, err)
	}
	showChanges(sess, version)
	if err := triggers.apply(cmd.Context(), sess, c, d.prune); err != nil {
		return err
	}
	return printVersion(sess, version)
}

// buildAndUpload returns the function's complete specification.
func buildAndUpload(ctx context.Context, sess *session, c *client.Client, app string, src *build.Source, d *deployFlags) (wire.FunctionSpec, error) {
	spec := src.Manifest.FunctionSpec
	dir, err := os.MkdirTemp("", "covey-deploy-")
	if err != nil {
		return spec, fmt.Errorf("build: %w", err)
	}
	defer os.RemoveAll(dir)
	nodes, err := c.Platforms(ctx, spec.NodeSelector)
	if err != nil {
		return spec, err
	}
	opts := build.Options{Nodes: nodes, Platforms: d.platforms, Output: sess.env.Stderr, Dir: dir}
	if src.Manifest.Image != "" {
		image, err := src.Image(ctx, opts, d.registry)
		if err != nil {
			return spec, inputError(err)
		}
		defer image.Close()
		err = uploadImage(ctx, sess, c, app, image, &spec)
		return spec, err
	}
	code, err := src.Make(ctx, opts)
	if err != nil {
		return spec, inputError(err)
	}
	spec.Runtime, spec.Handler = code.Runtime, code.Handler
	for _, artifact := range code.Artifacts {
		stored, err := upload(ctx, sess, c, artifact)
		if err != nil {
			return spec, err
		}
		spec.Artifacts = append(spec.Artifacts, stored)
	}
	return spec, nil
}

// versionFlags registers the flags of the commands that create a version.
func versionFlags(cmd *cobra.Command, keepLive, noCheck *bool) {
	cmd.Flags().BoolVar(keepLive, "keep-live", false, "create the version without moving the live alias")
	cmd.Flags().BoolVar(noCheck, "no-check", false, "create the version without checking that it starts")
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
	if version.Number == 1 && version.Spec.Concurrency == 0 {
		sess.say("concurrent calls share an instance; `concurrency: 1` in %s, or --concurrency 1, turns that off", manifest.FileName)
	}
	for _, warning := range version.Warnings {
		sess.say("warning: %s", warning)
	}
	showScan(sess, version.Scan)
}

func printVersion(sess *session, version *wire.Deployed) error {
	if sess.json() {
		return sess.printJSON(version)
	}
	_, err := fmt.Fprintf(sess.env.Stdout, "%s/%s:%d\n", version.App, version.Function, version.Number)
	return err
}

// nameOf returns the function's app and name. The --app flag overrides covey.yaml,
// which overrides the environment.
func nameOf(sess *session, cmd *cobra.Command, args []string, src *build.Source) (app, name string, err error) {
	if m := src.Manifest; m.App != "" && !cmd.Flags().Changed("app") {
		sess.appName = m.App
	}
	target := src.Manifest.Name
	if len(args) > 0 {
		target = args[0]
	}
	if target == "" {
		return "", "", usagef("%s: the function has no name: pass one before the path, or set name in %s", src.Path, manifest.FileName)
	}
	return sess.parseName(target)
}

// functionFlags override a function's covey.yaml, in `covey deploy` and `covey run`.
type functionFlags struct {
	settings settingFlags
	envFile  string
}

func (f *functionFlags) register(cmd *cobra.Command, settings setting.List) {
	f.settings = addSettings(cmd, settings)
	cmd.Flags().StringVar(&f.envFile, "env-file", "", "file of environment variables, one NAME=VALUE per line")
}

// load reads the function at path and applies the flags to its manifest.
func (f *functionFlags) load(path string) (*build.Source, error) {
	src, err := build.Load(path)
	if err != nil {
		return nil, inputError(err)
	}
	flags, err := f.override(src.Manifest)
	if flags.Has(setting.Setting{Name: "image"}) {
		src.ImageDir = "."
	}
	if err == nil && flags.Has(setting.Setting{Name: "layers"}) {
		for i, layer := range src.Manifest.Layers { // a flag's paths start in the working directory
			src.Manifest.Layers[i], _ = filepath.Abs(layer)
		}
	}
	return src, err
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
	_, missing := os.Stat(path)
	text, err := archive.ReadText(os.DirFS(filepath.Dir(path)), filepath.Base(path))
	if err := cmp.Or(missing, err); err != nil {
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
func upload(ctx context.Context, sess *session, c *client.Client, artifact build.Artifact) (wire.Artifact, error) {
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
	stored, err := c.Upload(ctx, open, info.Size())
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
