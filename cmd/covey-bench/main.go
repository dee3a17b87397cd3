// Command covey-bench runs the benchmarks described in docs/internals/benchmarks.md. It
// starts real nodes on loopback in their default configuration and drives all targets
// with one load generator. Targets are interleaved, and each result is the median of
// several rounds, shown next to a baseline from the same run.
//
// It prints a table and writes build/bench.json. There are no pass or fail thresholds.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// options holds the command-line flags.
type options struct {
	quick     bool
	parts     string
	covey     string
	functions string
	out       string
}

// plan holds the sizes and durations for a full or quick run.
type plan struct {
	rounds      int
	each        time.Duration // per target and round
	bytes       []int
	callers     []int
	colds       int
	starts      int // functions started in the burst
	kills       int
	observers   int
	idleWindow  time.Duration
	events      int // sequential events for the latency measurement
	backlog     int
	kafkaEvents int
	grown       []int // the cluster sizes to grow to
}

func (o options) plan() plan {
	if o.quick {
		return plan{
			rounds: 3, each: 700 * time.Millisecond, bytes: []int{100}, callers: []int{1, 16, 64},
			colds: 12, starts: 24, kills: 2, observers: 20, idleWindow: 4 * time.Second,
			events: 100, backlog: 20_000, kafkaEvents: 200_000, grown: []int{3},
		}
	}
	return plan{
		rounds: 5, each: 1500 * time.Millisecond, bytes: []int{100, 10 << 10, 1 << 20}, callers: []int{1, 16, 64},
		colds: 40, starts: 64, kills: 20, observers: 100, idleWindow: 10 * time.Second,
		events: 1000, backlog: 1_000_000, kafkaEvents: 1_000_000, grown: []int{3, 7},
	}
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

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if len(args) > 0 {
		switch args[0] {
		case "hello":
			return serveHTTP(ctx, args[1], http.HandlerFunc(echoBody))
		case "proxy":
			return serveHTTP(ctx, "0", bareProxy(args[1]))
		case "observers":
			return runObservers(ctx, args[1:])
		}
	}
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.BoolVar(&o.quick, "quick", false, "run shortened benchmarks, in about six minutes")
	flags.StringVar(&o.parts, "parts", "", "comma-separated name prefixes of the benchmarks to run")
	flags.StringVar(&o.covey, "covey", "bin/covey", "the binary to measure")
	flags.StringVar(&o.functions, "functions", "build/functions", "directory of the built examples")
	flags.StringVar(&o.out, "out", "build/bench.json", "output file for the results")
	if err := flags.Parse(args); err != nil {
		return err
	}
	return measure(ctx, o)
}

// measure runs the selected benchmarks on a three-node cluster.
func measure(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "covey-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	p := o.plan()
	b := &bench{options: o, plan: p, dir: dir, report: &report{}}
	fmt.Println(machine())

	if b.echo, err = filepath.Abs(filepath.Join(o.functions, "echo")); err != nil {
		return err
	}
	b.cluster, err = startCluster(ctx, o.covey, dir, 3)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.cluster.stop()) }()
	for _, part := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"idle nodes", b.idleNodes},
		{"defaults go", b.defaults("go")},
		{"defaults python", b.defaults("python")},
		{"defaults nodejs", b.defaults("nodejs")},
		{"defaults jump", b.onOneNode(b.jump)},
		{"defaults thumbnail", b.onOneNode(b.thumbnails)},
		{"calls", b.calls},
		{"cold starts", b.colds},
		{"burst of starts", b.burst},
		{"idle", b.idle},
		{"network", b.outbound},
		{"runtimes", b.runtimes},
		{"grpc plugin", b.grpcPlugin},
		{"web app", b.webApp},
		{"images", b.onOneNode(b.images)},
		{"scan", b.scan},
		{"events", b.events},
		{"events leader kills", b.eventsLeaderKills},
		{"growth", b.growth},
		{"backlog", b.backlog},
		{"kafka", b.kafka},
		{"leader kills", b.leaderKills},
		{"observers", b.observerCost},
	} {
		if !o.wants(part.name) {
			continue
		}
		started := time.Now()
		fmt.Fprintf(os.Stderr, "%s …", part.name)
		if err := part.run(ctx); err != nil {
			b.report.print(os.Stdout) // show the partial results
			return fmt.Errorf("%s: %w", part.name, err)
		}
		fmt.Fprintf(os.Stderr, " %v\n", time.Since(started).Round(100*time.Millisecond))
	}
	b.report.print(os.Stdout)
	return b.report.write(o.out)
}

// wants reports whether a benchmark is selected.
func (o options) wants(part string) bool {
	return o.parts == "" || slices.ContainsFunc(strings.Split(o.parts, ","), func(word string) bool {
		return strings.HasPrefix(part, word)
	})
}

// bench holds the state of one run.
type bench struct {
	options
	plan    plan
	dir     string
	echo    string // path of the echo function
	cluster *nodes
	report  *report
	fresh   footprint // measured before any deployment
}
