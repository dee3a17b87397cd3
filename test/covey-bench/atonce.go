package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// atOnceRate is how fast the calls arrive, per second.
const atOnceRate = 5000

// atOnce returns the step that sends calls which all end at the same moment, wait after the first was sent.
func (b *bench) atOnce(kind string, calls int, wait time.Duration) step {
	calls = b.sized(calls)
	return step{name: "atonce " + kind, nodes: 1, run: func(ctx context.Context) error {
		flags := []string{"--timeout", "2m"}
		port := 0
		if kind == "outbound" {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			var server sync.WaitGroup
			defer server.Wait()
			defer l.Close()
			server.Go(func() { holdConnections(l) })
			if err := b.cluster.approveLoopback(ctx); err != nil {
				return err
			}
			flags = append(flags, "--set", "network="+l.Addr().String())
			port = l.Addr().(*net.TCPAddr).Port
		}
		w := waiters()[kind]
		if err := b.deployWaiter(ctx, w, flags...); err != nil {
			return err
		}
		// A call that starts after the first has ended cannot raise the peak.
		began := time.Now()
		event := fmt.Appendf(nil, `{"ms":%d,"until":%d,"port":%d}`, wait.Milliseconds(), began.Add(wait).UnixMilli(), port)
		load := b.cluster.invocations(b.cluster.members[0], "wait", event)
		load.Callers = calls
		usage := b.usageAfter(ctx, wait*9/10)
		outcomes := loadgen.Open(ctx, load, loadgen.Schedule{Rate: atOnceRate, Calls: calls, Timeout: wait + 15*time.Second})
		peak, reached := overlap(receipts(outcomes))
		started := "never"
		if peak == calls {
			started = fmt.Sprintf("%.1f s", time.UnixMilli(reached).Sub(began).Seconds())
		}
		failed, note := failures(outcomes)
		b.report.add(row{Name: w.title, Value: float64(peak), Unit: "calls", note: note, Cells: append([]cell{
			{"calls", count(calls)}, {"at once", count(peak)}, {"all running after", started}, {"failed", count(failed)},
		}, usage()...)})
		return nil
	}}
}

// holdConnections greets each client and keeps its connection open, until l closes.
func holdConnections(l net.Listener) {
	var clients sync.WaitGroup
	defer clients.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		clients.Go(func() {
			_, _ = conn.Write([]byte("hello"))
			_, _ = io.Copy(io.Discard, conn)
		})
	}
}

// receipts returns the responses of the successful calls.
func receipts(outcomes []loadgen.Outcome) (all []receipt) {
	for _, o := range outcomes {
		if r := (receipt{}); o.Err == nil && json.Unmarshal(o.Body, &r) == nil {
			all = append(all, r)
		}
	}
	return all
}

// overlap returns the most calls that ran at once, and when that first happened.
func overlap(calls []receipt) (peak int, at int64) {
	var starts, ends []int64
	for _, c := range calls {
		starts = append(starts, c.Start)
		ends = append(ends, c.End)
	}
	slices.Sort(starts)
	slices.Sort(ends)
	for i, start := range starts {
		ended, _ := slices.BinarySearch(ends, start+1)
		if running := i + 1 - ended; running > peak {
			peak = running
			at = start
		}
	}
	return peak, at
}

// manyFunctions calls many small functions in turn, twice.
func (b *bench) manyFunctions(ctx context.Context) error {
	functions := names("small", b.sized(1000))
	if err := b.cluster.deployAll(ctx, functions, b.echo, wire.FunctionSpec{}); err != nil {
		return err
	}
	var warm, failed int
	var example error
	for range 2 {
		warm = 0
		for _, name := range functions {
			if _, reply, err := timed(ctx, b.cluster.client, name); err != nil {
				failed = failed + 1
				example = err
			} else if !reply.Cold {
				warm++
			}
		}
	}
	b.report.add(row{
		Name: "Small Go functions, called in turn", Value: float64(warm), Unit: "functions", note: failureNote(failed, 2*len(functions), example),
		Cells: append([]cell{
			{"functions", count(len(functions))}, {"warm in the second round", percent(share(warm, len(functions)))},
		}, b.usageAfter(ctx, 0)()...),
	})
	return nil
}
