package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cmd/covey/cli/build"
	"github.com/covey-dev/covey/cmd/covey/cli/localrun"
	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// runFlags holds the flags of `covey run`.
type runFlags struct {
	function functionFlags
	event    payloadFlags
	once     bool
	port     uint16
	debug    bool
	proxy    string
}

// runCommand is `covey run`.
func runCommand(sess *session) *cobra.Command {
	l := &runFlags{}
	cmd := &cobra.Command{
		Use:   "run PATH",
		Short: "Run a function on this machine, without a cluster",
		Long: `Build a function and serve it on a loopback address, using the same executor and
sandbox as a node. Covey rebuilds it whenever you save a file. Logs and calls appear on
standard error.

With --once, Covey calls the function with the payload from --data, --file or standard
input, prints the response and exits. Exit code 8 means that the function failed.`,
		Example: `  covey run ./hello
  covey run ./hello --port 8080 --env GREETING=hi
  covey run ./hello --once -d '{"name":"you"}'
  covey run function.zip --runtime lambda --once -f event.json`,
		Args: exactly(1, "PATH"),
		RunE: func(cmd *cobra.Command, args []string) error { return runLocal(sess, cmd, l, args[0]) },
	}
	l.function.register(cmd, new(manifest.Manifest).Settings())
	f := cmd.Flags()
	f.BoolVar(&l.once, "once", false, "print one result and exit")
	l.event.register(cmd)
	proxyFlag(f, &l.proxy)
	f.Uint16Var(&l.port, "port", 0, "loopback port to listen on (default any free port)")
	f.BoolVar(&l.debug, "debug", false, "show debug logs of the executor and the sandbox")
	return cmd
}

// localFunction is a function under development, with its source path and runner.
type localFunction struct {
	*session
	l    *runFlags
	cmd  *cobra.Command
	path string

	app, name string
	runner    *localrun.Runner
	// builds means that the function has a build command, which may write to the source
	// directory.
	builds bool
}

// runLocal builds the function and either calls it once or serves it until interrupted.
func runLocal(sess *session, cmd *cobra.Command, l *runFlags, path string) (err error) {
	sess.env.Stderr = unescaped(sess.env.Stderr) // the user's own code and our colors
	if !l.once && (cmd.Flags().Changed("data") || l.event.file != "") {
		return usagef("--data and --file require --once; without it, send events to the printed address")
	}
	w := &localFunction{session: sess, l: l, cmd: cmd, path: path}
	defer func() {
		if w.runner != nil {
			err = errors.Join(err, w.runner.Close())
		}
	}()
	if l.once {
		return w.once()
	}
	return w.serve()
}

// builtFunction is the result of one build.
type builtFunction struct {
	code *build.Code
	spec wire.FunctionSpec
}

// build builds the function into dir.
func (w *localFunction) build(ctx context.Context, dir string) (*builtFunction, error) {
	src, err := w.l.function.load(w.path)
	if err != nil {
		return nil, err
	}
	w.app, w.name = w.appName, cmp.Or(src.Manifest.Name, "function")
	if src.Manifest.App != "" && !w.cmd.Flags().Changed("app") {
		w.app = src.Manifest.App
	}
	w.builds = src.Manifest.Build != ""
	m := &builtFunction{spec: src.Manifest.Spec()}
	if m.code, err = src.Make(ctx, build.Options{Output: w.env.Stderr, Dir: dir}); err != nil {
		return nil, inputError(err)
	}
	return m, nil
}

// update builds the function and passes it to the runner, starting the runner if
// necessary. It reports whether anything changed.
func (w *localFunction) update(ctx context.Context) (bool, error) {
	dir, err := os.MkdirTemp("", "covey-build-")
	if err != nil {
		return false, fmt.Errorf("build: %w", err)
	}
	defer os.RemoveAll(dir)
	m, err := w.build(ctx, dir)
	if err != nil {
		return false, err
	}
	if w.runner == nil {
		w.runner, err = localrun.Start(ctx, localrun.Config{
			App: w.app, Name: w.name, Runtime: m.code.Runtime, Program: "/proc/self/exe", Warm: !w.l.once,
			Line: runPrinter{&w.printer}.localLog(), Logger: w.logger(), EgressProxy: w.l.proxy,
		})
		if err != nil {
			return false, fmt.Errorf("run %s: %w", w.path, err)
		}
		if problem := w.runner.NetworkProblem(); problem != "" {
			w.say("warning: this machine cannot enforce network rules (%s); running as with --unrestricted-network", problem)
		}
	}
	return w.runner.Use(ctx, m.code, m.spec)
}

// logger returns the logger for the executor and sandbox.
func (w *localFunction) logger() zerolog.Logger {
	level := zerolog.ErrorLevel
	if w.l.debug {
		level = zerolog.DebugLevel
	}
	console := zerolog.ConsoleWriter{Out: w.env.Stderr, TimeFormat: time.TimeOnly, NoColor: w.noColor()}
	return zerolog.New(console).Level(level).With().Timestamp().Logger()
}

// once calls the function once. Only the response goes to standard output.
func (w *localFunction) once() error {
	ctx := w.cmd.Context()
	body, contentType, err := w.l.event.read(w.cmd)
	if err != nil {
		return err
	}
	given, err := pairs("--attribute", w.l.event.attributes)
	if err != nil {
		return err
	}
	if _, err := w.update(ctx); err != nil {
		return err
	}
	call := w.runner.NewCall("", cmp.Or(contentType, "application/json"), body)
	call.SetAttributes(given)
	resp, err := w.runner.Invoke(ctx, call)
	defer resp.Release()
	if err == nil {
		err = runPrinter{&w.printer}.copyResponse(resp)
	}
	if err != nil {
		if ctx.Err() != nil {
			return err
		}
		return &client.Error{Problem: localrun.Problem(err, call.RequestID)}
	}
	return nil
}

// serve serves calls and watches the files until the command is interrupted.
func (w *localFunction) serve() error {
	ctx := w.cmd.Context()
	watcher, err := localrun.NewWatcher(w.path)
	if err != nil {
		return err
	}
	defer watcher.Close()
	before, err := watcher.Scan()
	if err != nil {
		return usagef("%w", err)
	}
	if _, err := w.update(ctx); err != nil {
		return err
	}
	// Scan before printing the address, so that any later save counts as an edit.
	after, err := watcher.Scan()
	if err != nil {
		return err
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(w.l.port))))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	w.say("%s/%s is running on %s; press Ctrl-C to stop", w.app, w.name, w.runner.Runtime)
	fmt.Fprintf(w.env.Stdout, "http://%s\n", l.Addr())
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return localrun.NewServer(w.runner, runPrinter{&w.printer}.localCall).Serve(ctx, l) })
	g.Go(func() error { return w.reload(ctx, watcher, before, after) })
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// reload rebuilds whenever files change. before and after are snapshots around the
// first build. Files that change during two consecutive builds are treated as build
// output and do not trigger another build.
func (w *localFunction) reload(ctx context.Context, watcher *localrun.Watcher, before, after localrun.Snapshot) (err error) {
	var output map[string]bool
	if w.builds {
		output = before.Changes(after)
	} else {
		after = before // treat changes during the first build as edits
	}
	for {
		if before, err = watcher.Wait(ctx, after); err != nil {
			return err
		}
		for again := true; again; {
			w.rebuild(ctx)
			if after, err = watcher.Scan(); err != nil {
				return err
			}
			changed := before.Changes(after)
			again = false
			for name := range changed {
				again = again || !output[name]
			}
			before, output = after, nil
			if w.builds {
				output = changed
			}
		}
	}
}

// rebuild updates the function. On failure it prints the error and keeps serving the
// previous version.
func (w *localFunction) rebuild(ctx context.Context) {
	begin := time.Now()
	renewed, err := w.update(ctx)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		w.say("%v", err)
		w.say("still serving version %d", w.runner.Version())
	case renewed:
		w.say("version %d is ready after %s", w.runner.Version(), millis(time.Since(begin)))
	}
}
