// Package driver is the load generator of the comparison with other job queues. It runs in a process of its own,
// which reads an [Order] from each line of its input, and answers each with a line of JSON: the milliseconds of every request.
// A first, empty answer says that it is ready. testdata/peers has its twins in JavaScript and Python.
//
// It imports only the standard library, because scripts/install-bench-deps also builds it into River's module.
package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// The kinds of an order.
const (
	// Submit stores calls.
	Submit = "submit"
	// Call makes calls, and waits for the result of each.
	Call = "call"
	// Await waits until all calls so far have a recorded outcome.
	Await = "await"
)

// Order asks for some requests.
type Order struct {
	Kind     string `json:"kind"`
	Requests int    `json:"requests"`
	// Callers is how many requests are made at once, and PauseMS how long a caller rests before each.
	Callers int `json:"callers"`
	PauseMS int `json:"pauseMS"`
	// Batch is the number of calls in a request.
	Batch int `json:"batch"`
	// Groups is how many groups the requests belong to in turn, or 0. Only Covey has groups.
	Groups int   `json:"groups"`
	Input  Input `json:"input"`
}

// Input is the input of a task or of a workflow.
type Input struct {
	// MS is how long the task or each step waits, and Log makes it log a line.
	MS  int  `json:"ms"`
	Log bool `json:"log"`
	// Steps is the length of a workflow. Each step adds one to the result.
	Steps int    `json:"steps"`
	Text  string `json:"text"`
}

// Output is the length of the input's text, plus its steps.
type Output struct {
	Size int `json:"size"`
}

// Task is the handler of every system in Go.
func Task(in Input) Output {
	if in.Log {
		fmt.Println("handling", len(in.Text), "bytes")
	}
	time.Sleep(time.Duration(in.MS) * time.Millisecond)
	return Output{Size: len(in.Text)}
}

// Request is one request of an order.
type Request struct {
	// Number counts an order's requests from 0. A client of several servers chooses one by it.
	Number int
	Batch  int
	Group  string
	Input  Input
}

// Client is a system's own client. A system leaves out what its rows do not need.
type Client struct {
	Submit func(context.Context, Request) error
	Call   func(context.Context, Request) (Output, error)
	// Idle reports whether all calls have a recorded outcome.
	Idle func(context.Context) (bool, error)
}

// Serve follows the orders on standard input, until that ends or a request fails.
func Serve(ctx context.Context, c Client) error {
	orders := json.NewDecoder(os.Stdin)
	answers := json.NewEncoder(os.Stdout)
	var took []float64
	for {
		if err := answers.Encode(took); err != nil {
			return err
		}
		var o Order
		err := orders.Decode(&o)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read an order: %w", err)
		}
		if took, err = c.follow(ctx, o); err != nil {
			return fmt.Errorf("%s: %w", o.Kind, err)
		}
	}
}

func (c Client) follow(ctx context.Context, o Order) ([]float64, error) {
	if o.Kind == Await {
		return nil, c.await(ctx)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	took := make([]float64, o.Requests)
	var taken atomic.Int64
	var callers sync.WaitGroup
	for range o.Callers {
		callers.Go(func() {
			for ctx.Err() == nil {
				n := int(taken.Add(1)) - 1
				if n >= o.Requests {
					return
				}
				time.Sleep(time.Duration(o.PauseMS) * time.Millisecond)
				began := time.Now()
				if err := c.send(ctx, o, n); err != nil {
					fail(err)
				}
				took[n] = 1000 * time.Since(began).Seconds()
			}
		})
	}
	callers.Wait()
	return took, context.Cause(ctx)
}

func (c Client) send(ctx context.Context, o Order, n int) error {
	r := Request{Number: n, Batch: o.Batch, Input: o.Input}
	if o.Groups > 0 {
		r.Group = fmt.Sprint("customer-", n%o.Groups)
	}
	if o.Kind == Submit {
		return c.Submit(ctx, r)
	}
	out, err := c.Call(ctx, r)
	if want := len(o.Input.Text) + o.Input.Steps; err == nil && out.Size != want {
		return fmt.Errorf("the result is %d, not %d", out.Size, want)
	}
	return err
}

func (c Client) await(ctx context.Context) error {
	for {
		if idle, err := c.Idle(ctx); idle || err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}
