// Command covey-bench runs the benchmarks of docs/internals/benchmarks.md, and fills in that
// document's tables and charts. It starts real nodes on loopback in their default configuration.
//
// It prints the tables and writes build/bench.json. Each part goes into the document as soon as it ends.
// If a step fails, its part keeps its old table, the run continues, and the exit status is 1. The only
// threshold is -tolerance, for `make validate`.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/results"
	"github.com/covey-dev/covey/node/client/wire"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// options holds the command-line flags.
type options struct {
	quick           bool
	shrink, rounds  int
	tolerance       float64
	quiet           time.Duration
	parts           string
	only            *regexp.Regexp
	covey, baseline string
	functions       string
	profiles        string
	out, document   string
}

// plan holds the sizes and durations for a full or quick run.
type plan struct {
	timeout      time.Duration // per step
	rounds       int
	each         time.Duration // per target and round
	steady       time.Duration // of each run of a latency row
	bytes        []int
	callers      []int
	colds        int
	starts       int // functions started in a burst
	kills        int
	observers    int
	idleWindow   time.Duration
	events       int // sequential events for the latency measurement
	backlog      int
	kafkaEvents  int
	grown        []int // the cluster sizes to grow to
	grownBacklog int
	imageBytes   int64
	objects      int // to repair
	puts         int // to compare with etcd
	items        int // in the grown store
}

func (o options) plan() plan {
	if o.quick {
		return plan{
			timeout: 2 * time.Minute, rounds: 1, each: 250 * time.Millisecond, steady: 24 * time.Second, bytes: []int{100}, callers: []int{64},
			colds: 6, starts: o.sized(40), kills: 1, observers: o.sized(10), idleWindow: 2 * time.Second,
			events: 100, backlog: o.sized(20_000), kafkaEvents: o.sized(100_000), grown: []int{3}, grownBacklog: o.sized(20_000),
			imageBytes: 64 << 20, objects: o.sized(5000), puts: o.sized(10_000), items: o.sized(100_000),
		}
	}
	return plan{
		timeout: 6 * time.Minute, rounds: cmp.Or(o.rounds, 3), each: time.Second, steady: 40 * time.Second, bytes: []int{100, 1 << 20}, callers: []int{1, 64},
		colds: 20, starts: o.sized(64), kills: 3, observers: o.sized(100), idleWindow: 5 * time.Second,
		events: 500, backlog: o.sized(200_000), kafkaEvents: o.sized(500_000), grown: []int{3, 7}, grownBacklog: o.sized(100_000),
		imageBytes: 256 << 20, objects: o.sized(10_000), puts: o.sized(30_000), items: o.sized(1_000_000),
	}
}

// sized applies -shrink to a rate or a count.
func (o options) sized(n int) int { return max(1, n/o.shrink) }

// wants reports whether the flags select a step.
func (o options) wants(name string) bool {
	return o.only.MatchString(name) && (o.parts == "" || slices.Contains(strings.Split(o.parts, ","), partOf(name)))
}

// partOf returns the part that a step belongs to, which is the first word of its name.
func partOf(name string) string {
	part, _, _ := strings.Cut(name, " ")
	return part
}

func main() {
	if os.Getenv("COVEY_FUNCTION") == dialerFunction {
		covey.ServeJSON(measureDials)
		return
	} else if os.Getenv("COVEY_FUNCTION") == sleeperFunction {
		covey.Serve(func(context.Context, []byte) ([]byte, error) { time.Sleep(time.Second); return nil, nil })
		return
	}
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(args []string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if len(args) > 0 {
		switch args[0] {
		case "hello":
			return serveHTTP(ctx, args[1], http.HandlerFunc(echoBody), nil)
		case "hello-tls":
			config, err := selfSigned()
			if err != nil {
				return err
			}
			return serveHTTP(ctx, args[1], http.HandlerFunc(echoBody), config)
		case "observers":
			return runObservers(ctx, args[1:])
		case "drive":
			return runDriver(ctx, args[1], args[2:])
		case "jetstream-worker":
			return runJetStreamWorker(ctx, args[1])
		}
	}
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.BoolVar(&o.quick, "quick", false, "run shortened benchmarks")
	flags.IntVar(&o.shrink, "shrink", 1, "divide the large rates and counts by this, for a small machine")
	flags.IntVar(&o.rounds, "rounds", 0, "measure so many rounds instead of three, to see a small difference")
	flags.Float64Var(&o.tolerance, "tolerance", 0, "fail a scaling row whose good calls are more than so many points from the simulator's")
	flags.DurationVar(&o.quiet, "quiet", defaultQuiet, "how long the handlers have no call; a short time also shortens their other waits")
	flags.StringVar(&o.parts, "parts", "", "comma-separated parts to run")
	only := flags.String("only", "", "run only the steps that match this regular expression, such as 'spike hono|paths go-tls'")
	flags.StringVar(&o.covey, "covey", "bin/covey", "the binary to measure")
	flags.StringVar(&o.baseline, "baseline", "", "another binary, to compare paths, idle nodes, cold starts, starts per second, Kafka's rate and the peers' rows with")
	flags.StringVar(&o.profiles, "profiles", "", "instead of comparing the peers' rows, write a CPU profile of each node during each row to this directory")
	flags.StringVar(&o.functions, "functions", "build/functions", "directory of the built examples and bench-handler")
	flags.StringVar(&o.out, "out", "build/bench.json", "output file for the results")
	flags.StringVar(&o.document, "write", "", "document in which to replace the tables and charts")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if o.shrink < 1 || o.document != "" && *only+o.profiles != "" {
		return errors.New("-shrink must be positive, and -write needs whole parts, without -only or -profiles")
	}
	if o.only, err = regexp.Compile(*only); err != nil {
		return err
	}
	return measure(ctx, o)
}

// bench holds the state of one run.
type bench struct {
	options
	plan    plan
	dir     string
	echo    string // path of the echo function
	cluster *nodes // of the running step
	shared  *nodes // nil until a step needs it
	report  *report
}

// noNodes is the cluster size of a step that starts nodes itself.
const noNodes = -1

// step is a measurement that adds rows to the report.
type step struct {
	// The first word of name is the part, which has one block in the document.
	name string
	// nodes is the size of the step's own cluster, whose first node starts with flags. If it is
	// zero, the step shares three nodes with others.
	nodes int
	flags []string
	run   func(context.Context) error
	// timeout, if set, replaces that of the plan.
	timeout time.Duration
	// selected runs the step even if the flags do not match its name.
	selected bool
}

// steps lists all steps. Those on shared nodes come last, so that the others have the machine alone.
func (b *bench) steps() []step {
	programs := slices.Concat(b.eachApp("spike", b.spike), b.eachApp("overload", b.overload), b.eachApp("cold", b.cold), b.eachApp("warm", b.warm))
	return slices.Concat(b.latency(), b.handlers(), b.batchSteps(), paymentSteps(b), b.peerSteps(), b.taskSteps(), linkSteps(b), b.mapSteps(), b.modelSteps(), b.breadthSteps(), programs, []step{
		b.paths(),
		{name: "idle", nodes: 3, run: b.idleCost},
		b.atOnce("go", 5000, 6*time.Second),
		b.atOnce("nodejs", 5000, 6*time.Second),
		b.atOnce("asyncio", 5000, 6*time.Second),
		b.atOnce("python", 1000, 10*time.Second),
		b.atOnce("lambda", 1000, 30*time.Second),
		b.atOnce("outbound", 1000, 6*time.Second),
		{name: "atonce functions", nodes: 1, run: b.manyFunctions},
		{name: "pressure growth", nodes: 1, flags: []string{"--node-memory", "1GiB"}, run: b.pressure},
		{name: "pressure thumbnail", nodes: 1, run: b.thumbnails},
	}, b.waitingBacklogs(), []step{
		{name: "backlog large", nodes: 1, run: b.backlog},
	}, b.scaling(), b.runtimes(), []step{
		{name: "network", nodes: 1, run: b.outbound},
		{name: "images", nodes: 1, run: b.images},
		{name: "growth", nodes: 1, run: b.growth},
		{name: "repair", nodes: 1, run: b.repair},
		{name: "ephemeral", nodes: 3, run: b.ephemeral},
		{name: "events alone", nodes: 1, run: func(ctx context.Context) error { return b.accepted(ctx, "on one node") }},
		{name: "store etcd", nodes: noNodes, run: b.compareStores, timeout: 3 * b.plan.timeout},
		{name: "store grown", nodes: 1, run: b.grownStore, timeout: 3 * b.plan.timeout},
		{name: "dynamodb", nodes: 3, run: b.dynamoDB, timeout: 3 * b.plan.timeout},
		{name: "workers hono", nodes: 1, run: b.honoOnWorkerd},
		{name: "workers d1", nodes: 3, run: b.d1},
		{name: "starts", run: b.starts},
		{name: "cluster spread", run: b.spread},
		b.sickNode("sick", "Fails on node-2", wire.FunctionSpec{}),
		b.sickNode("sick-capped", "Fails on node-2, with one instance of four slots per node", wire.FunctionSpec{MinInstances: 3, MaxInstances: 3, Concurrency: 4}),
		{name: "calls", run: b.calls},
		{name: "events replicated", run: b.events},
		{name: "release", run: b.releases},
		{name: "kafka", run: b.kafka},
		{name: "failover events", run: b.eventsLeaderKills},
		{name: "failover control", run: b.leaderKills},
		{name: "observers", run: b.observerCost},
	})
}

// measure runs the selected steps.
func measure(ctx context.Context, o options) (err error) {
	b := &bench{options: o, plan: o.plan(), report: &report{rows: map[string][]row{}}}
	if b.echo, err = filepath.Abs(filepath.Join(o.functions, "echo")); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "covey-bench-"); err != nil {
		return err
	}
	defer func() {
		b.shared.stop()
		err = errors.Join(err, filetree.Remove(b.dir))
	}()
	err = b.runSteps(ctx, b.steps())
	return errors.Join(err, b.report.write(o.out))
}

// runSteps runs those of the steps that the flags select, and writes each part after its last step.
func (b *bench) runSteps(ctx context.Context, steps []step) error {
	left := map[string]int{} // the steps of each part that have not succeeded
	for _, s := range steps {
		left[partOf(s.name)]++
	}
	if _, err := results.Select(b.parts, slices.Sorted(maps.Keys(left))); err != nil {
		return err
	}
	steps = slices.DeleteFunc(steps, func(s step) bool { return !s.selected && !b.wants(s.name) })
	if len(steps) == 0 {
		return errors.New("no step matches -parts and -only")
	}
	stamp := results.Stamp(ctx, ".")
	if b.quick || b.shrink > 1 || b.quiet < defaultQuiet {
		stamp += " This run was shortened."
	}
	fmt.Println(stamp)
	var errs []error
	for _, s := range steps {
		part := partOf(s.name)
		b.report.part = part
		started := time.Now()
		before := len(b.report.rows[part])
		fmt.Printf("\n%s …", s.name)
		err := b.perform(ctx, s)
		if ctx.Err() != nil {
			return errors.Join(append(errs, ctx.Err())...)
		}
		fmt.Printf(" %v\n%s", time.Since(started).Round(100*time.Millisecond), tables(b.report.rows[part][before:]))
		if err != nil {
			fmt.Println("failed:", err)
			errs = append(errs, fmt.Errorf("%s: %w", s.name, err))
			continue
		}
		left[part]--
		if left[part] == 0 && b.document != "" {
			errs = append(errs, b.report.writePart(b.document, part, stamp))
		}
	}
	return errors.Join(errs...)
}

// perform runs a step on the nodes that it needs.
func (b *bench) perform(ctx context.Context, s step) (err error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.timeout, b.plan.timeout))
	defer cancel()
	if s.nodes == noNodes {
		return s.run(ctx)
	}
	if s.nodes > 0 {
		if b.cluster, err = startCluster(ctx, b.covey, b.dir, s.nodes, s.flags...); err != nil {
			return err
		}
		defer b.cluster.stop()
		return s.run(ctx)
	}
	if b.shared == nil {
		if b.shared, err = startCluster(ctx, b.covey, b.dir, 3); err != nil {
			return err
		}
	}
	b.cluster = b.shared
	if err = s.run(ctx); err != nil { // the step may have left nodes drained or dead
		b.shared.stop()
		b.shared = nil
	}
	return err
}
