// Command taskworker is the function with tasks that the end-to-end tests deploy. A variable lists its tasks.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/tasks"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

var (
	instance = rand.Text()
	number   atomic.Int64
)

func main() {
	var declared []frame.Task
	if err := json.Unmarshal([]byte(os.Getenv(ledger.TasksVariable)), &declared); err != nil {
		log.Fatal(err)
	}
	var handlers []covey.Option
	for _, d := range declared {
		handlers = append(handlers, tasks.New[ledger.Order, any](d.Name, func(t *frame.Task) { *t = d }).Handle(handle))
	}
	tasks.Serve(handlers...)
}

func handle(ctx context.Context, in ledger.Order) (any, error) {
	call := covey.FromContext(ctx)
	e := ledger.Execution{
		Instance: instance, Number: number.Add(1), Pid: os.Getpid(), Node: call.Node, Function: call.Function,
		RequestID: call.RequestID, Attempt: call.Attempt, Began: time.Now(),
	}
	if ended, ok := covey.After(ctx); ok {
		e.After = &ended
	}
	covey.Logger(ctx).Info("running " + call.Task)
	select {
	case <-time.After(time.Duration(in.HoldMS) * time.Millisecond):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	then := tasks.New[ledger.Order, ledger.Execution](in.Then)
	switch {
	case in.Op == ledger.OpObey:
		return obey(ctx, in.Address, e)
	case in.Op == ledger.OpFail:
		return nil, covey.Errorf("Told", "%s", in.Marker)
	case in.Op == ledger.OpAwait:
		next, err := then.Submit(ctx, ledger.Order{Op: ledger.OpNote})
		if err != nil {
			return nil, err
		}
		return next.Wait(ctx)
	case in.Then != "":
		return then.Invoke(ctx, ledger.Order{Op: ledger.OpNote})
	}
	return e, nil
}

func obey(ctx context.Context, address string, e ledger.Execution) (any, error) {
	script := ledger.Obey(ctx, address, e)
	err := covey.Errorf("Told", "%s", strconv.Itoa(script.Run))
	switch {
	case !script.Fail:
		return script.Run, nil
	case script.Final:
		return nil, covey.Final(err)
	}
	return nil, err
}
