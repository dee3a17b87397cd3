package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// A call is good if it succeeds within goodWithin of when it was due.
	goodWithin = time.Second
	// appRate is the calls per second of the spike and of the warm calls.
	appRate = 1000

	spikeSeconds = 6
	spikeTimeout = 10 * time.Second
	// spikeSlices is the number of points in the chart.
	spikeSlices      = 24
	spikeConnections = 4000

	overloadSeconds = 8
	overloadTimeout = 2 * time.Second

	// V8 needs thousands of calls to compile the hot path.
	warmUpCalls = 5000
	warmSeconds = 2
)

// latencies summarizes calls. The percentiles are in milliseconds, and include failed calls.
type latencies struct{ Good, P50, P99 float64 }

// spike sends a sudden, steady load to an app that has had no call yet.
func (b *bench) spike(ctx context.Context, a app) error {
	rate := b.sized(appRate)
	return b.compareHosts(ctx, a, comparison{
		hosts: []host{onCovey, alone, behindNginx}, rate: rate,
		columns: []column{{"good", percent, true}, {"p50", in("ms"), false}, {"p99", in("ms"), false}, {"memory", mebibytes, false}},
		measure: func(ctx context.Context, s *server) (r round, _ error) {
			outcomes := loadgen.Open(ctx, s.get("/wait"), loadgen.Schedule{Rate: rate, Calls: rate * spikeSeconds, Timeout: spikeTimeout})
			failed, note := failures(outcomes)
			if failed == len(outcomes) {
				return r, errors.New(note)
			}
			all := summarize(outcomes)
			r.values = []float64{all.Good, all.P50, all.P99, s.memory()}
			r.note = note
			for i := range spikeSlices {
				r.series = append(r.series, summarize(outcomes[i*len(outcomes)/spikeSlices:(i+1)*len(outcomes)/spikeSlices]))
			}
			return r, nil
		},
	})
}

// overload sends a running app twice the calls that all CPUs could compute.
func (b *bench) overload(ctx context.Context, a app) error {
	var unloaded loadgen.Result
	err := b.serve(ctx, a, alone, func(s *server) (err error) {
		unloaded, err = s.callInTurn(ctx, "/compute", b.sized(200))
		return err
	})
	if err != nil {
		return err
	}
	rate := b.sized(int(2 * float64(runtime.NumCPU()) / unloaded.P50.Seconds()))
	return b.compareHosts(ctx, a, comparison{
		hosts: []host{onCovey, alone, behindNginx}, rate: rate,
		columns: []column{{"good", percent, true}, {"good in the second half", percent, true}, {"unanswered", percent, false}, {"memory", mebibytes, false}},
		measure: func(ctx context.Context, s *server) (r round, _ error) {
			if _, err := s.callInTurn(ctx, "/compute", 10); err != nil {
				return r, err
			}
			outcomes := loadgen.Open(ctx, s.get("/compute"), loadgen.Schedule{Rate: rate, Calls: rate * overloadSeconds, Timeout: overloadTimeout})
			unanswered := 0
			for _, o := range outcomes {
				if o.Took >= overloadTimeout {
					unanswered++
				}
			}
			secondHalf := outcomes[len(outcomes)/2:]
			r.values = []float64{summarize(outcomes).Good, summarize(secondHalf).Good, share(unanswered, len(outcomes)), s.memory()}
			return r, nil
		},
	})
}

// cold times the first response of an app that was not running. It leaves out nginx, which starts no programs.
func (b *bench) cold(ctx context.Context, a app) error {
	return b.compareHosts(ctx, a, comparison{
		hosts: []host{onCovey, alone}, columns: []column{{"first response", in("ms"), false}},
		measure: func(ctx context.Context, s *server) (round, error) {
			_, err := s.callInTurn(ctx, "/hello", 1)
			return round{values: []float64{micros(time.Since(s.launched)) / 1000}}, err
		},
	})
}

// warm measures the cost of a call that does no work of its own.
func (b *bench) warm(ctx context.Context, a app) error {
	rate := b.sized(appRate)
	return b.compareHosts(ctx, a, comparison{
		hosts: []host{onCovey, alone, behindNginx}, rate: rate,
		columns: []column{{"CPU per call", in("µs"), false}, {"p50", in("ms"), false}, {"p99", in("ms"), false}, {"memory", mebibytes, false}},
		measure: func(ctx context.Context, s *server) (r round, _ error) {
			// Behind nginx, each of the app's processes needs its own warm-up.
			processes := max(1, len(s.pids)-1)
			if _, err := s.callInTurn(ctx, "/hello", processes*b.sized(warmUpCalls)); err != nil {
				return r, fmt.Errorf("warm up: %w", err)
			}
			calls := rate * warmSeconds
			before := s.cpu()
			outcomes := loadgen.Open(ctx, s.get("/hello"), loadgen.Schedule{Rate: rate, Calls: calls, Timeout: spikeTimeout})
			used := s.cpu() - before
			all := summarize(outcomes)
			r.values = []float64{micros(used) / float64(calls), all.P50, all.P99, s.memory()}
			_, r.note = failures(outcomes)
			return r, nil
		},
	})
}

// in returns a format for numbers with a unit.
func in(unit string) func(float64) string {
	return func(x float64) string { return number(x) + " " + unit }
}

func summarize(outcomes []loadgen.Outcome) latencies {
	var took []time.Duration
	good := 0
	for _, o := range outcomes {
		if took = append(took, o.Took); o.Err == nil && o.Took <= goodWithin {
			good++
		}
	}
	slices.Sort(took)
	return latencies{share(good, len(took)), micros(loadgen.Percentile(took, 0.5)) / 1000, micros(loadgen.Percentile(took, 0.99)) / 1000}
}
