package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/spf13/cobra"
	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// mapResponseTimeout is how long a node may leave a request unanswered before `covey map` uses another.
	mapResponseTimeout = 20 * time.Second
	// mapGCPercent keeps the command well below 100 MiB while results pile up behind a slow input.
	mapGCPercent = 50
)

type mapFlags struct {
	outDir, resume, contentType string
	attributes                  []string
	parallel                    int
	unordered                   bool
}

// mapCommand is `covey map`.
func mapCommand(sess *session) *cobra.Command {
	in := &mapFlags{}
	cmd := &cobra.Command{
		Use:   "map [APP/]NAME[:QUALIFIER] [PATH...]",
		Short: "Call a function for each line of JSON or each file",
		Long: `Call a function once for each input, across the cluster. The inputs are the lines of JSON on
standard input, or in a single PATH that ends in .jsonl or .ndjson. With other PATHs, each file is
an input, and a folder stands for all files below it that are not hidden.

The results go to standard output in the order of the inputs, each followed by a newline. With -o json,
each input gets a line with its name and its result or error. With --out-dir, each result is a file.

The calls are asynchronous, so Covey retries them, and they outlive a node. An input that still fails
is named on standard error, the others go on, and the exit code is 8.

Ctrl-C cancels the calls that have not begun. To continue after that or after a crash, repeat the
command with --resume and the run's name. It prints all results again, but repeats no call that finished
within the last day, or whose result is in --out-dir.

All calls of a run get one version, even if you deploy meanwhile or before you resume.`,
		Example: `  seq 100 | covey map square
  covey map shop/score customers.jsonl > scores.jsonl
  covey map thumbnail photos --out-dir thumbnails --attribute width=200
  covey map shop/score customers.jsonl --resume december -o json > scores.jsonl`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usagef("%s takes NAME and any PATHs, got 0 arguments", cmd.CommandPath())
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return sess.functionNames()(cmd, args, prefix)
		},
		SuggestFor: []string{"batch", "parallel"},
		RunE:       func(cmd *cobra.Command, args []string) error { return sess.runMap(cmd, in, args[0], args[1:]) },
	}
	f := cmd.Flags()
	f.StringVar(&in.outDir, "out-dir", "", "write each result to a file in this `FOLDER`, named after its input")
	f.StringVar(&in.resume, "resume", "", "continue the run with this `NAME`, or start one if there is none")
	f.IntVarP(&in.parallel, "parallel", "j", client.DefaultMapParallel, "the most calls that wait or run at a time")
	f.BoolVar(&in.unordered, "unordered", false, "print each result as soon as it arrives")
	f.StringVar(&in.contentType, "content-type", "", "media type of the payload")
	f.StringArrayVar(&in.attributes, "attribute", nil, "metadata to send with the payload (`NAME=VALUE`, repeatable)")
	_ = cmd.MarkFlagDirname("out-dir") // fails only for an unknown flag
	return cmd
}

// mapOptions checks the command line.
func (s *session) mapOptions(in *mapFlags, target string) (opts client.MapOptions, _ error) {
	app, name, qualifier, err := s.target(target)
	if err != nil {
		return opts, err
	}
	attributes, err := pairs("--attribute", in.attributes)
	if err != nil {
		return opts, err
	}
	run := cmp.Or(in.resume, ulid.Make().String())
	if !wire.ValidRequestID(run) || len(run) > client.MaxMapRun {
		return opts, usagef("--resume %q: want up to %d letters, digits, dots, underscores and hyphens", run, client.MaxMapRun)
	}
	if in.parallel < 1 || in.parallel > client.MaxMapParallel {
		return opts, usagef("--parallel %d: want 1 to %d", in.parallel, client.MaxMapParallel)
	}
	for name := range attributes {
		if !httpguts.ValidHeaderFieldName(name) {
			return opts, usagef("--attribute %q: a name may have only letters, digits and the punctuation of an HTTP header's name", name)
		}
	}
	return client.MapOptions{
		Call: client.Call{App: app, Function: name, Qualifier: qualifier, Attributes: attributes},
		Run:  run, Resume: in.resume != "", Parallel: in.parallel, Unordered: in.unordered || in.outDir != "",
	}, nil
}

func (s *session) runMap(cmd *cobra.Command, in *mapFlags, target string, paths []string) error {
	opts, err := s.mapOptions(in, target)
	if err != nil {
		return err
	}
	source, err := openMapSource(cmd.InOrStdin(), paths, in)
	if err != nil {
		return err
	}
	defer source.close()
	c, err := s.connectToAll(cmd)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	function := opts.Call.App + "/" + opts.Call.Function
	if in.outDir != "" {
		if source.folder, err = openMapFolder(source, opts); err != nil {
			return err
		}
		defer source.folder.close()
	}
	if opts.Version, err = s.mapVersion(ctx, c, opts, source.folder); err != nil {
		return fmt.Errorf("map %s: %w", function, err)
	}
	// With this, a closed pipe fails a write instead of ending the process, so the waiting calls are cancelled.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	defer debug.SetGCPercent(debug.SetGCPercent(mapGCPercent))

	out := newMapOutput(&s.printer, source, func() map[string]string { return nodeNames(ctx, c) })
	opts.Result = out.result
	opts.Progress = out.progress
	out.begin(opts)
	progress, err := c.Map(ctx, source.stream(ctx), opts)
	if err == nil {
		err = source.err
	}
	if ended := out.end(opts.Run, progress); err == nil {
		err = ended
	}
	switch {
	case cmd.Context().Err() != nil && errors.Is(err, context.Canceled):
		return &unfinishedError{fmt.Errorf("interrupted; to continue, repeat the command with --resume %s", opts.Run)}
	case errors.Is(err, client.ErrNotFound):
		return fmt.Errorf("map %s: %w; %s", function, err, versionGone(opts.Version))
	case err != nil && progress.Succeeded+progress.Failed+progress.Cancelled+progress.Left == 0:
		return fmt.Errorf("map %s: %w", function, err)
	case err != nil:
		return fmt.Errorf("map %s: %w; to continue, repeat the command with --resume %s", function, err, opts.Run)
	}
	if source.folder != nil {
		err = source.folder.checkLeftovers()
	}
	if progress.Failed > 0 {
		return errors.Join(failedInputsError(progress.Failed), err)
	}
	return err
}

// mapVersion returns the version for all calls of a run, and dedicates the folder to it. folder may be nil.
func (s *session) mapVersion(ctx context.Context, c *client.Client, opts client.MapOptions, folder *mapFolder) (uint64, error) {
	if folder != nil {
		opts.Version = folder.version() // it outlasts the cluster's results
	}
	v, err := c.MapVersion(ctx, opts)
	switch {
	case opts.Version != 0 && errors.Is(err, client.ErrNotFound):
		return 0, fmt.Errorf("%w; %s", err, versionGone(opts.Version))
	case err != nil:
		return 0, err
	case v.Durable:
		return 0, usagef("it is a durable function, which covey map cannot call; start its executions with covey invoke --async")
	}
	if opts.Resume {
		if now, err := c.MapVersion(ctx, client.MapOptions{Call: opts.Call}); err == nil && now.Number != v.Number {
			s.say("this run stays on version %d; to call version %d, start a run with a new name", v.Number, now.Number)
		}
	}
	if folder != nil {
		err = folder.claim(v)
	}
	return v.Number, err
}

func versionGone(version uint64) string {
	return fmt.Sprintf("the run cannot go on without version %d, so start one with a new name and an empty folder", version)
}

// failedInputsError is the number of inputs that failed in a complete run.
type failedInputsError int

func (n failedInputsError) Error() string {
	if n == 1 {
		return "1 input failed"
	}
	return fmt.Sprint(int(n), " inputs failed")
}

func (failedInputsError) Unwrap() error { return client.ErrFunction }

// connectToAll is like connect, for a command that must outlive the node that it talks to. It adds the
// cluster's other nodes as fallbacks, if the token may list them.
func (s *session) connectToAll(cmd *cobra.Command) (*client.Client, error) {
	to, secure, err := s.selectCluster(cmd)
	if err != nil {
		return nil, err
	}
	cfg := client.DefaultConfig()
	cfg.ResponseTimeout = mapResponseTimeout
	all := to
	if local := s.tokenIn(node.LocalTokenFile); local != "" && local == to.Token { // other nodes would refuse it
		all.Token = s.tokenIn(node.AdminTokenFile)
	}
	if all.addOtherNodes(cmd.Context(), cfg) == nil {
		return all.connect(cfg)
	}
	cfg.TLS = secure
	return to.connect(cfg)
}

// tokenIn returns the token in a file of the data directory, or "".
func (s *session) tokenIn(file string) string {
	raw, _ := os.ReadFile(filepath.Join(s.dataDir, file))
	return strings.TrimSpace(string(raw))
}

// addOtherNodes asks the cluster for its nodes, and adds the unknown ones to the fallbacks.
func (to *clusterContext) addOtherNodes(ctx context.Context, cfg client.Config) error {
	cfg.MaxAttempts = len(to.Addresses) + len(to.Fallbacks)
	c, err := to.connect(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	endpoints, err := c.Endpoints(ctx)
	known := clusterContext{Addresses: c.Addresses()}
	for _, e := range endpoints {
		if !known.knows(e.URL) {
			to.Fallbacks = append(to.Fallbacks, e.URL)
		}
	}
	return err
}
