package main

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/covey-dev/covey/cmd/covey-bench/loadgen"
)

const (
	spikeLength = 8 * time.Second
	// A call is good if it succeeds within spikeGood of when it was due.
	spikeGood    = time.Second
	spikeTimeout = 10 * time.Second
	// spikeSlices is the number of points in the chart.
	spikeSlices      = 32
	spikeConnections = 4000
)

// latencies summarizes calls. The percentiles are in milliseconds, and include failed calls.
type latencies struct{ Good, P50, P99 float64 }

// waitAndEcho is the baseline's handler.
func waitAndEcho(w http.ResponseWriter, r *http.Request) {
	time.Sleep(100 * time.Millisecond)
	echoBody(w, r)
}

// spike returns the step that sends a sudden, steady load to a cold waiter, or to the baseline.
func (b *bench) spike(kind string, rate int) step {
	rate = b.sized(rate)
	return step{name: "spike " + kind, nodes: 1, run: func(ctx context.Context) error {
		w, hosted := waiters()[kind]
		load := b.callsTo(w)
		usage := func() []cell { return nil }
		if hosted {
			if err := b.deployWaiter(ctx, w); err != nil {
				return err
			}
			usage = b.usageAfter(ctx, spikeLength)
		} else {
			bare, addr, err := startServer("wait")
			if err != nil {
				return err
			}
			defer bare.terminate()
			load.Addr, w.title = addr, "Bare net/http"
		}
		outcomes := loadgen.Open(ctx, load, loadgen.Schedule{Rate: rate, Calls: rate * int(spikeLength.Seconds()), Timeout: spikeTimeout})
		used := usage()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		all := summarize(outcomes)
		x := row{Name: w.title, Callers: rate, Value: 100 * all.Good, Unit: "% good", Cells: append([]cell{
			{"calls/s", count(rate)}, {"good", percent(all.Good)}, {"p50", count(int(all.P50)) + " ms"}, {"p99", count(int(all.P99)) + " ms"},
		}, used...)}
		for i := range spikeSlices {
			x.Series = append(x.Series, summarize(outcomes[i*len(outcomes)/spikeSlices:(i+1)*len(outcomes)/spikeSlices]))
		}
		_, x.note = failures(outcomes)
		b.report.add(x)
		return nil
	}}
}

func summarize(outcomes []loadgen.Outcome) latencies {
	var took []time.Duration
	good := 0
	for _, o := range outcomes {
		if took = append(took, o.Took); o.Err == nil && o.Took <= spikeGood {
			good++
		}
	}
	slices.Sort(took)
	return latencies{share(good, len(took)), micros(loadgen.Percentile(took, 0.5)) / 1000, micros(loadgen.Percentile(took, 0.99)) / 1000}
}
