// Command bench-handler is the Go function of the benchmarks. Each call says what it should do.
// It runs on the runtimes go and lambda, or by itself on LISTEN_PORT. At its start, it computes for START_CPU_US microseconds
// and waits for START_MS milliseconds, if those variables are set.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/aws/aws-lambda-go/lambda"
	"golang.org/x/sys/unix"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// order is a call's event. Times are Unix milliseconds.
type order struct {
	// FailOn is the ID of a node on which the call fails at once. On SlowOn, it computes twice as long.
	FailOn, SlowOn string
	// Task is logged when the call begins, if it is set.
	Task string
	// The call first waits for FetchMS milliseconds, as if for its input.
	FetchMS int64
	// The call uses CPUUS microseconds of CPU time, and holds HoldBytes of memory until it ends.
	CPUUS, HoldBytes int
	// At GrowAt, the instance takes GrowMiB of memory and keeps it.
	GrowAt, GrowMiB int64
	// The call waits for MS milliseconds, but not beyond Until, if that is set.
	MS, Until int64
}

type receipt struct {
	Start, End int64
	Node       string
}

type handler struct {
	grow    sync.Once
	ballast []byte
}

func main() {
	cpu, _ := strconv.Atoi(os.Getenv("START_CPU_US")) // 0 if unset
	wait, _ := strconv.Atoi(os.Getenv("START_MS"))
	compute(time.Duration(cpu) * time.Microsecond)
	time.Sleep(time.Duration(wait) * time.Millisecond)
	h := &handler{}
	if os.Getenv("AWS_LAMBDA_RUNTIME_API") != "" {
		lambda.Start(h.handle)
		return
	}
	if port := os.Getenv("LISTEN_PORT"); port != "" {
		log.Fatal(http.ListenAndServe("127.0.0.1:"+port, h))
	}
	covey.ServeJSON(h.handle)
}

// ServeHTTP runs a call without Covey.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var o order
	if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	done, err := h.handle(r.Context(), o)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(done) // the caller may have gone
}

func (h *handler) handle(ctx context.Context, o order) (receipt, error) {
	r := receipt{Start: time.Now().UnixMilli(), Node: covey.FromContext(ctx).Node}
	if o.FailOn != "" && o.FailOn == r.Node {
		return r, errors.New("this node cannot reach the database")
	}
	if o.Task != "" {
		fmt.Fprintln(os.Stderr, "began", o.Task)
	}
	time.Sleep(time.Duration(o.FetchMS) * time.Millisecond)
	held := bytes.Repeat([]byte{1}, o.HoldBytes)
	defer runtime.KeepAlive(held)
	if o.SlowOn != "" && o.SlowOn == r.Node {
		o.CPUUS *= 2
	}
	compute(time.Duration(o.CPUUS) * time.Microsecond)
	if o.GrowMiB > 0 {
		time.Sleep(time.Until(time.UnixMilli(o.GrowAt)))
		h.grow.Do(func() {
			h.ballast = make([]byte, o.GrowMiB<<20)
			for i := 0; i < len(h.ballast); i += os.Getpagesize() {
				h.ballast[i] = 1 // the kernel charges a page at its first write
			}
		})
	}
	if o.Until > 0 {
		o.MS = min(o.MS, o.Until-r.Start)
	}
	time.Sleep(time.Duration(o.MS) * time.Millisecond)
	r.End = time.Now().UnixMilli()
	return r, nil
}

// compute uses the given CPU time, in steps of a few microseconds. Goroutines have no CPU clock, and
// locking each to a thread would change how they are scheduled. So it reads the thread's clock, and
// ignores a step in which that jumped because the goroutine was preempted.
func compute(left time.Duration) {
	for before := threadCPU(); left > 0; {
		for range 2000 {
			rand.Uint64()
		}
		now := threadCPU()
		if used := now - before; used > 0 && used < time.Millisecond {
			left -= used
		}
		before = now
	}
}

func threadCPU() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
		panic(err) // every supported system has this clock
	}
	return time.Duration(now.Nano())
}
