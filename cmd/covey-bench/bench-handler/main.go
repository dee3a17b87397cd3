// Command bench-handler is the Go function of the benchmarks. Each call says what it should do.
// It runs on the runtimes go and lambda.
package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path"
	"sync"
	"time"

	"github.com/aws/aws-lambda-go/lambda"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// order is a call's event. Times are Unix milliseconds.
type order struct {
	// FailOn is the ID of a node on which the call fails at once.
	FailOn string
	// Spin is the number of random numbers to draw, which keeps a CPU busy.
	Spin int
	// At GrowAt, the instance takes GrowMiB of memory and keeps it.
	GrowAt, GrowMiB int64
	// The call waits for MS milliseconds, but not beyond Until, if that is set.
	MS, Until int64
	// These are set in the event of a durable execution.
	DurableExecutionArn, CheckpointToken string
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
	h := &handler{}
	if os.Getenv("AWS_LAMBDA_RUNTIME_API") != "" {
		lambda.Start(h.handle)
		return
	}
	covey.ServeJSON(h.handle)
}

func (h *handler) handle(ctx context.Context, o order) (receipt, error) {
	r := receipt{Start: time.Now().UnixMilli(), Node: covey.FromContext(ctx).Node}
	if o.CheckpointToken != "" {
		return r, lend(ctx, o)
	}
	if o.FailOn != "" && o.FailOn == r.Node {
		return r, errors.New("this node cannot reach the database")
	}
	for range o.Spin {
		rand.Uint64()
	}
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

// lend stores the event under its execution's name, so that the benchmark can checkpoint in the
// function's place. It keeps the invocation open until the table is deleted.
func lend(ctx context.Context, o order) error {
	table, name := covey.Table(covey.FromContext(ctx).Function), path.Base(path.Dir(o.DurableExecutionArn))
	_, err := table.Put(ctx, name, o)
	for err == nil {
		time.Sleep(5 * time.Second)
		_, err = table.Get(ctx, name)
	}
	return err
}
