// Package loadgen generates HTTP load and reports latency, throughput and its own CPU
// cost.
//
// It is a minimal HTTP/1.1 client: each caller has one keep-alive connection with one
// request in flight, and reads and checks every response. [Run] is a closed loop, which
// hides queueing delay, so its latencies are lower bounds. [Open] keeps a schedule.
package loadgen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Load describes the requests to send.
type Load struct {
	// Addr is the server's host:port. The benchmarks use only loopback.
	Addr string
	// Host is the Host header. It defaults to Addr.
	Host string
	// TLS, if set, encrypts the connections.
	TLS *tls.Config
	// Method and Path default to POST and /.
	Method, Path string
	// Header holds extra header lines of the form "Name: value".
	Header []string
	// Body is sent with every request.
	Body []byte
	// WantBody is the expected response length; negative means any.
	WantBody int
	// Callers is the number of connections. It must be at least 1.
	Callers int
	// The run stops at Duration or Calls, whichever comes first. Duration must be
	// positive, and a zero Calls means no limit.
	Duration time.Duration
	Calls    int
}

// Result holds a run's measurements.
type Result struct {
	// Calls counts responses with status 200 or 202 and the expected length. Errors
	// counts the rest.
	Calls, Errors int
	// FirstError is a sample error for diagnosis.
	FirstError error
	Elapsed    time.Duration
	// P50 and P99 are latency percentiles of the successful calls.
	P50, P99 time.Duration
	// CPU is this process's total CPU time during the run.
	CPU time.Duration
}

// PerSecond returns the rate of successful calls.
func (r Result) PerSecond() float64 { return float64(r.Calls) / max(r.Elapsed, 1).Seconds() }

// CPUPerCall returns the generator's CPU time per successful call.
func (r Result) CPUPerCall() time.Duration {
	if r.Calls == 0 {
		return 0
	}
	return r.CPU / time.Duration(r.Calls)
}

func (l *Load) validate() error {
	var errs []error
	if l.Addr == "" {
		errs = append(errs, errors.New("field Addr is required"))
	}
	if l.Callers < 1 {
		errs = append(errs, errors.New("field Callers must be positive"))
	}
	if l.Duration <= 0 {
		errs = append(errs, errors.New("field Duration must be positive"))
	}
	return errors.Join(errs...)
}

// Run sends requests until a limit is reached or ctx is done. It returns an error only
// if the run cannot start; failed calls are counted in the result.
func Run(ctx context.Context, l Load) (Result, error) {
	if err := l.validate(); err != nil {
		return Result{}, fmt.Errorf("load: %w", err)
	}
	conns := make([]*caller, l.Callers)
	for i := range conns {
		c, err := dial(ctx, &l)
		if err != nil {
			for _, open := range conns[:i] {
				open.close()
			}
			return Result{}, fmt.Errorf("connect caller %d: %w", i, err)
		}
		conns[i] = c
	}
	ctx, cancel := context.WithTimeout(ctx, l.Duration)
	defer cancel()
	cpu := selfCPU()
	start := time.Now()
	var wg sync.WaitGroup
	for i, c := range conns {
		share := 0
		if l.Calls > 0 {
			share = l.Calls / l.Callers
			if i < l.Calls%l.Callers {
				share++
			}
			if share == 0 {
				continue
			}
		}
		wg.Go(func() { c.run(ctx, share) })
	}
	wg.Wait()
	r := Result{Elapsed: time.Since(start), CPU: selfCPU() - cpu}
	collect(&r, conns)
	return r, nil
}

// collect aggregates the callers' results.
func collect(r *Result, conns []*caller) {
	var took []time.Duration
	for _, c := range conns {
		c.close()
		r.Errors += c.errors
		if r.FirstError == nil {
			r.FirstError = c.first
		}
		took = append(took, c.took...)
	}
	r.Calls = len(took)
	slices.Sort(took)
	r.P50 = Percentile(took, 0.50)
	r.P99 = Percentile(took, 0.99)
}

// Percentile returns the p-quantile of sorted by the nearest-rank method, or zero if it
// is empty.
func Percentile(sorted []time.Duration, p float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	at := int(p*float64(len(sorted)) + 0.5)
	return sorted[min(max(at-1, 0), len(sorted)-1)]
}

// selfCPU returns this process's cumulative CPU time.
func selfCPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Measure is like Run for an arbitrary function. Each of the goroutines calls it in a
// loop for the given duration.
func Measure(ctx context.Context, callers int, duration time.Duration, call func() error) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	each := make([]Result, callers)
	took := make([][]time.Duration, callers)
	cpu := selfCPU()
	start := time.Now()
	deadline := start.Add(duration)
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for now := time.Now(); ctx.Err() == nil && now.Before(deadline); now = time.Now() {
				if err := call(); err != nil {
					each[i].Errors++
					each[i].FirstError = err
					continue
				}
				took[i] = append(took[i], time.Since(now))
			}
		})
	}
	wg.Wait()
	r := Result{Elapsed: time.Since(start), CPU: selfCPU() - cpu}
	for i := range each {
		r.Errors += each[i].Errors
		if r.FirstError == nil {
			r.FirstError = each[i].FirstError
		}
	}
	all := slices.Concat(took...)
	slices.Sort(all)
	r.Calls = len(all)
	r.P50 = Percentile(all, 0.50)
	r.P99 = Percentile(all, 0.99)
	return r, nil
}
