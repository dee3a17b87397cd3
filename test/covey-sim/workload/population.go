package workload

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Parameters from "Serverless in the Wild" (USENIX ATC 2020).
const (
	// popularPart of the functions receive popularShare of the calls.
	popularPart, popularShare = 0.186, 0.996
	// The functions' mean run times are log-normal, in seconds.
	runMu, runSigma = -0.38, 2.36
	// Memory per application follows a Burr XII distribution, in MB.
	memoryC, memoryK, memoryLambda = 11.652, 0.221, 107.083
)

// Parameters that the paper omits, and limits that keep a simulation finite.
const (
	functionsMax = 1 << 20
	runMin       = time.Millisecond
	memoryMax    = 4 << 30
	defaultLimit = 256 << 20
	// See Config.Waiting.
	waits, sharedConcurrency = 9, 256
	// Cold starts are log-normal around coldMedian, clamped to [coldMin, coldMax].
	coldMedian, coldSigma = 200 * time.Millisecond, 0.6
	coldMin, coldMax      = 50 * time.Millisecond, 2 * time.Second
)

// population returns the functions, most popular first, and their rates in calls per
// second.
//
// Run times and memory come from a low-discrepancy sequence shifted by the seed, so
// that the popular functions have a representative mix. With independent draws, the run
// time of the most popular function would dominate each workload.
func population(c Config, r *rand.Rand) ([]Function, []float64) {
	functions := make([]Function, c.Functions)
	rates := popularity(c.Functions)
	shift := r.Float64()
	turn := r.Float64()
	var busy float64
	for i := range functions {
		// The R2 sequence, based on the plastic number.
		u := fraction(shift + float64(i+1)*0.7548776662466927)
		v := fraction(turn + float64(i+1)*0.5698402909980532)
		functions[i] = Function{
			Name:        fmt.Sprintf("f%05d", i),
			Mean:        meanRun(u, c.RunMax),
			Cold:        coldStart(r.NormFloat64()),
			Memory:      memoryOf(v),
			Concurrency: c.Concurrency,
		}
		f := &functions[i]
		// An author leaves room, and keeps the default if that is enough.
		f.Limit = min(max(2*f.Memory, defaultLimit), memoryMax)
		if c.Waiting && i%2 == 1 {
			f.Mean = f.Mean / (1 + waits)
			f.Waits = waits
			f.Concurrency = sharedConcurrency
		}
		busy += rates[i] * functions[i].Mean.Seconds()
	}
	scale := c.Load * float64(c.CPUs) / busy
	for i := range rates {
		rates[i] *= scale
	}
	return functions, rates
}

// popularity returns n log-normal quantiles in descending order, with σ solved to match
// the published skew. A log-normal spans the published eight orders of magnitude and,
// unlike a power law, has a skew that is independent of n.
func popularity(n int) []float64 {
	weights := make([]float64, n)
	top := max(1, int(math.Round(popularPart*float64(n))))
	fill := func(sigma float64) float64 {
		var head, all float64
		for i := range weights {
			weights[i] = math.Exp(sigma * normalQuantile(1-(float64(i)+0.5)/float64(n)))
			all += weights[i]
			if i < top {
				head += weights[i]
			}
		}
		return head / all
	}
	low, high := 0.1, 12.0
	for range 40 {
		if middle := (low + high) / 2; fill(middle) < popularShare {
			low = middle
		} else {
			high = middle
		}
	}
	fill(high)
	return weights
}

// meanRun returns the u-quantile of the published mean run times. It truncates the
// distribution rather than clamping it, so values do not pile up at the bounds.
func meanRun(u float64, limit time.Duration) time.Duration {
	quantile := func(at time.Duration) float64 {
		return normalCDF((math.Log(at.Seconds()) - runMu) / runSigma)
	}
	low, high := quantile(runMin), quantile(limit)
	seconds := math.Exp(runMu + runSigma*normalQuantile(low+u*(high-low)))
	return time.Duration(seconds * float64(time.Second))
}

// memoryOf returns the u-quantile of the published memory sizes, in bytes.
func memoryOf(u float64) int64 {
	u = min(u, 1-1e-9)
	mb := memoryLambda * math.Pow(math.Pow(1-u, -1/memoryK)-1, 1/memoryC)
	return min(max(int64(mb*1e6), 1e6), memoryMax)
}

// coldStart returns the start time at z standard deviations from the median.
func coldStart(z float64) time.Duration {
	return min(max(time.Duration(float64(coldMedian)*math.Exp(coldSigma*z)), coldMin), coldMax)
}

func normalQuantile(p float64) float64 { return -math.Sqrt2 * math.Erfcinv(2*p) }

func normalCDF(x float64) float64 { return math.Erfc(-x/math.Sqrt2) / 2 }

func fraction(x float64) float64 { return x - math.Floor(x) }
