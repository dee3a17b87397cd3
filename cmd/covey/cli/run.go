package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/build"
	"github.com/covey-dev/covey/node/build/manifest"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/localrun"
)

// runFlags holds the flags of `covey run`.
type runFlags struct {
	awsSDK   bool
	function functionFlags
	event    payloadFlags
	once     bool
	port     uint16
	debug    bool
	proxy    string
	profile  *string
}

// runCommand is `covey run`.
func runCommand(sess *session) *cobra.Command {
	l := &runFlags{}
	cmd := &cobra.Command{
		Use:   "run [PATH...]",
		Short: "Run an app or a function on this machine, without a cluster",
		Long: `Build a function and serve it on a loopback address, on a temporary node of its own.
Covey rebuilds it whenever you save a file. Logs and calls appear on standard error.
PATH defaults to the current directory.

Tables, queues and buckets start empty, and are created when the function first uses them.
Further paths add functions that it can call; flags apply only to the first. The triggers in
covey.yaml work too, except schedules. Secrets come from environment variables of the same name.

If covey.yaml describes a whole app, all its functions run, with their routes and schedules.
Covey replaces the functions that change, and each line of the log names its function. It never
uses the app's connections.

With --once, Covey calls the function with the payload from --data, --file or standard
input, prints the response and exits. Exit code 8 means that the function failed.`,
		Example: `  covey run                                   # the app in ./covey.yaml
  covey run ./hello
  covey run ./hello --port 8080 --env GREETING=hi
  covey run ./checkout ./invoice              # checkout calls invoice
  covey run ./hello --once -d '{"name":"you"}'
  covey run function.zip --runtime lambda --once --file event.json`,
		Args: between(0, 64, "at most 64 paths"),
		RunE: func(cmd *cobra.Command, args []string) error { return runLocal(sess, cmd, l, orHere(args)) },
	}
	l.function.register(cmd, new(manifest.Manifest).Settings())
	f := cmd.Flags()
	f.BoolVar(&l.once, "once", false, "print one result and exit")
	l.event.register(cmd)
	proxyFlag(f, &l.proxy)
	l.profile = profileFlag(cmd)
	f.Uint16Var(&l.port, "port", 0, "loopback port to listen on (default any free port)")
	f.BoolVar(&l.awsSDK, "aws-sdk", false, "provide AWS's SDKs, as covey runtime aws-sdk install does in a cluster")
	f.BoolVar(&l.debug, "debug", false, "show debug logs of the local node")
	return cmd
}

// localFunction is a function under development, or a whole app if it has no name.
type localFunction struct {
	*session
	flags         *functionFlags
	path, profile string
	app, name     string
	once          bool
	runner        *localrun.Runner

	// builds means that the function has a build command, which may write to the source
	// directory.
	builds bool
	// versions holds the live version of each function, and job says whether the only one is a job.
	versions map[string]uint64
	job      bool
	// followed holds the functions whose logs are shown.
	followed map[string]bool
}

// errNoStart replaces an error that the function's log already shows.
var errNoStart = errors.New("the function failed to start")

// runLocal builds the functions and either calls the first or serves it until interrupted.
func runLocal(sess *session, cmd *cobra.Command, l *runFlags, paths []string) (err error) {
	if err := needLinux(runtime.GOOS); err != nil {
		return err
	}
	sess.env.Stderr = unescaped(sess.env.Stderr) // the user's own code and our colors
	if !l.once && (cmd.Flags().Changed("data") || l.event.file != "") {
		return usagef("--data and --file require --once; without it, send events to the printed address")
	}
	all, err := l.functions(sess, cmd, paths)
	if err != nil {
		return err
	}
	// The node ends with its terminal, and still deletes its data.
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
	defer stop()
	var port uint16
	if all[0].name == "" { // the node itself serves the routes of an app
		port = l.port
	}
	runner, err := localrun.Start(ctx, localrun.Config{Port: port, EgressProxy: l.proxy, Logger: l.logger(sess), Created: func(source string) {
		sess.say("created %s; on a cluster, create it or declare it in %s", source, manifest.FileName)
	}})
	if err != nil {
		return fmt.Errorf("start a local node: %w", err)
	}
	defer func() { err = errors.Join(err, runner.Close()) }()
	if self := runner.Node.Cluster().View().Members(); len(self) > 0 && self[0].Network != clusterpb.NetworkMode_NETWORK_MODE_ENFORCED {
		sess.say("warning: this machine cannot enforce network rules; running as with --unrestricted-network")
	}
	if l.awsSDK {
		if _, err := installSDK(ctx, sess, runner.Client, build.SDKOptions{}, "", func(string, ...any) error { return nil }); err != nil {
			return err
		}
	}
	watchers, ctx := errgroup.WithContext(ctx)
	defer func() {
		stop()
		if failure := watchers.Wait(); !errors.Is(failure, context.Canceled) {
			err = cmp.Or(err, failure)
		}
	}()
	for _, w := range slices.Backward(all) { // the first may call the others as it starts
		w.runner = runner
		if err := w.start(ctx, watchers); err != nil {
			return err
		}
	}
	if l.once {
		return all[0].call(ctx, cmd, &l.event)
	}
	return all[0].serve(ctx, l.port)
}

// functions names the function at each path. The default is the directory's name.
func (l *runFlags) functions(sess *session, cmd *cobra.Command, paths []string) (all []*localFunction, err error) {
	flags := &l.function
	for _, path := range paths {
		file, _, err := flags.load(path, *l.profile)
		if err != nil {
			return nil, err
		}
		w := &localFunction{session: sess, flags: flags, path: path, profile: *l.profile, once: l.once, app: sess.appName, followed: map[string]bool{}}
		if file.Name != "" && !cmd.Flags().Changed("app") {
			w.app = file.Name
		}
		if !file.Whole {
			w.name = cmp.Or(file.Functions[0].Name, nameOfPath(path), "function")
		} else if l.once || len(paths) > 1 {
			return nil, usagef("%s describes a whole app, which runs alone and without --once", filepath.Join(path, manifest.FileName))
		}
		if slices.ContainsFunc(all, func(other *localFunction) bool { return other.app == w.app && other.name == w.name }) {
			return nil, usagef("two functions are named %s/%s; set name in %s", w.app, w.name, manifest.FileName)
		}
		all, flags = append(all, w), new(functionFlags)
	}
	return all, nil
}

// logger returns the logger for the node.
func (l *runFlags) logger(sess *session) zerolog.Logger {
	level := zerolog.ErrorLevel
	if l.debug {
		level = zerolog.DebugLevel
	}
	console := zerolog.ConsoleWriter{Out: sess.env.Stderr, TimeFormat: time.TimeOnly, NoColor: sess.noColor()}
	return zerolog.New(console).Level(level).With().Timestamp().Logger()
}

// start deploys the function and, unless it is called only once, watches its files.
func (f *localFunction) start(ctx context.Context, watchers *errgroup.Group) error {
	if f.once {
		return f.update(ctx)
	}
	watcher, err := localrun.NewWatcher(f.path)
	if err != nil {
		return err
	}
	before, err := watcher.Scan()
	if err == nil {
		err = f.update(ctx)
	}
	if errors.Is(err, errNoStart) {
		f.say("%v; waiting for a change", err)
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
func (f *localFunction) update(ctx context.Context) (err error) {
	r := &release{session: f.session, deployFlags: &deployFlags{noCheck: f.once, prune: true}, c: f.runner.Client, app: f.app}
	defer r.close()
	if r.file, r.sources, err = f.flags.load(f.path, f.profile); err != nil {
		return err
	}
	f.builds = false
	for _, m := range r.file.Functions {
		m.Name, f.builds, f.job = cmp.Or(f.name, m.Name), f.builds || m.Build != "", m.Job
		m.NodeSelector, m.Provisioned, m.MinInstances, m.MaxConcurrency, m.Domains = nil, nil, 0, 0, nil // they describe the real cluster
		f.follow(m.Name)
	}
	err = r.build(ctx)
	if missing, ok := errors.AsType[*build.MissingRuntimeError](err); ok {
		return usagef("%s; `covey run` uses the interpreters on your PATH, so add %s there, or choose another version with --set base=NAME", missing.Reason, missing.Name)
	} else if err != nil {
		return err
	}
	f.localize(&r.spec)
	if err := f.provide(ctx, &r.spec); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.compare, r.stage, r.commit} {
		if err := step(ctx); err != nil {
			return withoutLog(err)
		}
	}
	for name, old := range f.versions {
		if r.plan.Versions[name] != old {
			_ = r.c.DeleteVersion(ctx, f.app, name, old) // only to stop its instances sooner
		}
	}
	if view := f.runner.Node.Cluster().View(); f.versions == nil && !f.once && slices.ContainsFunc(view.Functions(state.AppName(f.app)), func(fn *state.Function) bool {
		durable, _ := view.Durable(fn.App, fn.Name, "")
		return durable
	}) {
		f.say("to use `covey execution` in another terminal: export COVEY_ADDR=http://%s COVEY_TOKEN=%s", f.runner.Node.APIAddr(), f.runner.Token)
	}
	f.versions = r.plan.Versions
	return nil
}

// follow shows a function's log from now on, unless it does already.
func (f *localFunction) follow(name string) {
	if f.followed[name] {
		return
	}
	f.followed[name] = true
	show := runPrinter{&f.printer}.localLog()
	f.runner.Follow(f.app, name, func(line logs.Line) {
		if f.name == "" {
			line.Message = name + ": " + line.Message
		}
		show(line)
	})
}

// localize removes what only the real cluster has. A laptop must not take events from its servers.
func (f *localFunction) localize(spec *wire.AppSpec) {
	spec.Connections = nil
	for name, t := range spec.Triggers {
		kind, _ := eventSource(&t)
		remote := slices.Contains([]string{"kafka", "jetstream", "postgres"}, kind.Name) || strings.HasPrefix(t.Function, "connection/")
		if t.Function, _, _ = strings.Cut(t.Function, ":"); remote && !f.once {
			f.say("trigger %s does not run here, because it needs a connection", name)
		}
		if t.Domains = nil; remote || f.once || t.Schedule != "" && f.name != "" {
			delete(spec.Triggers, name)
		} else {
			spec.Triggers[name] = t
		}
	}
	maps.DeleteFunc(spec.Sources, func(name string, _ wire.AppSource) bool { return strings.HasPrefix(name, "postgres/") })
	for name, s := range spec.Sources {
		s.Connection, s.Remote = "", ""
		spec.Sources[name] = s
	}
	if f.once && f.job { // report its first failure, instead of retrying for a minute
		spec.Triggers[f.name] = wire.TriggerSpec{Function: f.name, Async: true, Attempts: 1}
	}
	if f.name == "" { // keep the sources that the functions have created by using them
		for _, s := range f.runner.Node.Cluster().View().Sources(state.AppName(f.app), "") {
			if name := s.GetKind() + "/" + s.GetName(); spec.Sources[name].Given == nil {
				spec.Sources[name] = wire.AppSource{}
			}
		}
	}
}

// provide stands in for the operators of a real cluster. It takes the secrets from the
// environment, and approves the grants and the private destinations that the functions list.
func (f *localFunction) provide(ctx context.Context, spec *wire.AppSpec) error {
	c, secrets, private := f.runner.Client, spec.Secrets, []string(nil)
	for _, fn := range spec.Functions {
		for _, rule := range permission.List(*cmp.Or(fn.Permissions, new([]string))).Rules() {
			if rule.App != "" && rule.App != f.app {
				_ = c.PutGrant(ctx, wire.Grant{App: rule.App, To: f.app, Permissions: permission.All()}) // otherwise the deploy fails
			}
		}
		for _, ref := range state.SecretRefs(&clusterpb.VersionConfig{Secrets: fn.Secrets, SecretFiles: fn.SecretFiles}) {
			secrets = append(secrets, ref.Name)
		}
		private = append(private, slices.DeleteFunc(slices.Clone(fn.Network), func(entry string) bool { return entry == netpolicy.None })...)
	}
	for _, name := range secrets {
		variable := regexp.MustCompile(`\W`).ReplaceAllString(name, "_")
		value, _ := f.env.LookupEnv(variable)
		if value == "" {
			return usagef("the function needs the secret %s; covey run takes it from the environment, so set %s", name, variable)
		} else if f.runner.Node.Cluster().View().Secret(state.AppName(f.app), name) != nil {
			continue // a new revision would restart its functions
		} else if err := c.PutSecret(ctx, f.app, name, []byte(value)); err != nil {
			return err
		}
	}
	return c.PutNetworkRules(ctx, wire.NetworkRules{Private: slices.Compact(slices.Sorted(slices.Values(private)))})
}

// withoutLog removes from an error what the function's log already shows.
func withoutLog(err error) error {
	switch e, ok := errors.AsType[*client.Error](err); {
	case !ok:
	case e.Code == wire.CodeCheckFailed, e.Code == wire.CodeStartFailed:
		return errNoStart
	case e.Problem.Error != nil:
		e.Problem.Error.Stack = nil
	}
	return err
}

// call calls the function once. Only the response goes to standard output.
func (f *localFunction) call(ctx context.Context, cmd *cobra.Command, event *payloadFlags) (err error) {
	call := &client.Call{App: f.app, Function: f.name}
	if call.Body, call.ContentType, err = event.read(cmd); err != nil {
		return err
	}
	if call.Attributes, err = pairs("--attribute", event.attributes); err != nil {
		return err
	}
	if f.job {
		return invocationCommands{f.session}.invokeAsync(ctx, f.runner.Client, call, &invokeFlags{wait: true})
	}
	_, err = f.runner.Client.InvokeTo(ctx, call, f.env.Stdout)
	return withoutLog(err)
}

// serve serves calls until ctx is done.
func (f *localFunction) serve(ctx context.Context, port uint16) error {
	f.say("for other covey commands: export COVEY_ADDR=http://%s COVEY_TOKEN=%s", f.runner.Node.APIAddr(), f.runner.Token)
	if f.name == "" {
		f.say("app %s is running; press Ctrl-C to stop", f.app)
		fmt.Fprintf(f.env.Stdout, "http://%s/app/%s\n", f.runner.Node.APIAddr(), f.app)
		<-ctx.Done()
		return nil
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	f.say("%s/%s is running; press Ctrl-C to stop", f.app, f.name)
	fmt.Fprintf(f.env.Stdout, "http://%s\n", l.Addr())
	return localrun.NewServer(f.runner, f.app, f.name, runPrinter{&f.printer}.localCall).Serve(ctx, l)
}

// reload rebuilds whenever files change. before and after are snapshots around the
// first build. Files that change during two consecutive builds are treated as build
// output and do not trigger another build.
func (f *localFunction) reload(ctx context.Context, watcher *localrun.Watcher, before, after localrun.Snapshot) (err error) {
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
func (f *localFunction) rebuild(ctx context.Context) {
	f.say("rebuilding %s", cmp.Or(f.name, f.app))
	begin, previous := time.Now(), f.versions
	switch err := f.update(ctx); {
	case ctx.Err() != nil:
	case err != nil && previous == nil:
		f.say("%v", err)
	case err != nil && f.name == "":
		f.say("%v\nstill serving the previous release", err)
	case err != nil:
		f.say("%v\nstill serving version %d", err, previous[f.name])
	case f.name == "":
		f.say("app %s is up to date after %s", f.app, millis(wire.Duration(time.Since(begin))))
	case f.versions[f.name] == previous[f.name]:
		f.say("version %d is up to date", previous[f.name])
	default:
		f.say("version %d is ready after %s", f.versions[f.name], millis(wire.Duration(time.Since(begin))))
	}
}
