package broker_test

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// BenchmarkAppend appends 1 KiB events, sequentially for latency and concurrently for
// throughput.
func BenchmarkAppend(b *testing.B) {
	body := make([]byte, 1024)
	for _, nodes := range []int{1, 3} {
		f := newTestCluster(b, nodes, clusterOptions{policy: func(string) events.Policy { return events.Policy{} }, stableLeader: true})
		leader, err := f.leader()
		if err != nil {
			b.Fatal(err)
		}
		via := leader
		for _, n := range f.Up() {
			if n != leader {
				via = n
			}
		}
		var next atomic.Int64
		send := func(ctx context.Context, n int) error {
			batch := make([]*eventspb.Append, n)
			for i := range batch {
				id := fmt.Sprint("m", next.Add(1))
				batch[i] = &eventspb.Append{Queue: "queue/b/q", Message: events.Encode(&eventspb.Message{Id: id, Body: body})}
			}
			_, err := f.broker(via).Append(ctx, batch...)
			return err
		}
		b.Run(fmt.Sprintf("nodes=%d/callers=1", nodes), func(b *testing.B) {
			for b.Loop() {
				if err := send(b.Context(), 1); err != nil {
					b.Fatal(err)
				}
			}
		})
		for size, callers := range map[int]int{1: 512, 64: 64} {
			b.Run(fmt.Sprintf("nodes=%d/callers=%d/batch=%d", nodes, callers, size), func(b *testing.B) {
				b.SetParallelism(max(callers/runtime.GOMAXPROCS(0), 1))
				start := time.Now()
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						if err := send(b.Context(), size); err != nil {
							b.Error(err)
							return
						}
					}
				})
				b.ReportMetric(float64(b.N*size)/time.Since(start).Seconds(), "events/s")
			})
		}
	}
}
