package sim

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/test/covey-sim/workload"
)

func TestManyStartsTakeTurns(t *testing.T) {
	t.Parallel()
	const functions, cold = 40, 100 * time.Millisecond
	w := workload.Workload{
		Length: 10 * time.Second,
		Calls: func(yield func(workload.Call) bool) {
			for i := range functions {
				if !yield(workload.Call{Function: i, Run: time.Millisecond}) {
					return
				}
			}
		},
	}
	for range functions {
		w.Functions = append(w.Functions, workload.Function{Mean: time.Millisecond, Cold: cold, Memory: 1 << 20, Concurrency: 1})
	}
	cfg := single(t, w, 4)
	cfg.Warmup = 0
	r := run(t, cfg)
	// Started together on four CPUs, they would all take a second. Staggered, they
	// average half of that.
	if all := functions * cold / 4; r.MeanResponse > all*7/10 || r.MeanResponse < all*4/10 {
		t.Errorf("calls waited %v on average, all starts take %v together", r.MeanResponse, all)
	}
}
