package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// tenants submits the calls of several groups to one function with limits for each group. It also replaces and
// cancels some. Afterwards, each group's counts must equal its calls, and no acknowledged call may be missing.
type tenants struct {
	c      *cluster
	client *client.Client
	// acknowledged holds the IDs of each group's accepted calls.
	acknowledged [len(tenantGroups)][]string
}

const tenantFunction = "tenants"

// Only the last two groups have calls that are replaced or cancelled.
var tenantGroups = [...]string{"large", "small", "debounced", "regretted"}

func (c *cluster) tenants(cl *client.Client) *tenants {
	nodetest.Deploy(c.t, cl, tenantFunction, filepath.Join(c.bin, "echo"), wire.FunctionSpec{MemoryBytes: 64 << 20, Concurrency: 4})
	spec := wire.TriggerSpec{Function: tenantFunction, Async: true, MinBackoffMS: 100, MaxBackoffMS: 1000, Attempts: 100, PerGroupMaxConcurrency: 2, PerGroupRate: 50}
	if _, err := cl.PutTrigger(c.t.Context(), "default", tenantFunction, spec, 0); err != nil {
		c.t.Fatal(err)
	}
	return &tenants{c: c, client: cl}
}

// run makes requests for each group until stop is done. Any of them may fail.
func (s *tenants) run(stop context.Context) {
	var senders sync.WaitGroup
	for i, group := range tenantGroups {
		senders.Go(func() { s.acknowledged[i] = s.send(stop, group) })
	}
	senders.Wait()
}

func (s *tenants) send(stop context.Context, group string) (acknowledged []string) {
	for n := 0; stop.Err() == nil; n++ {
		ctx, cancel := context.WithTimeout(stop, publishTimeout)
		in := tenantCalls(group, n)
		if out, err := s.client.SubmitInvocations(ctx, "default", tenantFunction, in); err == nil && len(out.Refused) == 0 {
			for _, call := range in.Calls {
				acknowledged = append(acknowledged, call.ID)
			}
		}
		if group == "regretted" && n%2 == 0 {
			_, _ = s.client.CancelInvocations(ctx, "default", wire.Selector{Group: group})
		}
		cancel()
		wait(stop, 5*pause)
	}
	return acknowledged
}

func tenantCalls(group string, n int) wire.Submissions {
	in := wire.Submissions{Key: fmt.Sprint(group, "-", n)}
	for i := range map[string]int{"large": 5, "small": 1, "debounced": 2, "regretted": 2}[group] {
		options := wire.CallOptions{Group: group, Priority: []string{wire.PriorityHigh, wire.PriorityNormal, wire.PriorityLow}[rand.IntN(3)]}
		switch group {
		case "large":
			options.OrderKey = []string{"", "", "k"}[rand.IntN(3)]
		case "debounced":
			options.Dedup = "document"
			options.Replace = true
			options.DelayMS = rand.Int64N(800)
		case "regretted":
			options.DelayMS = rand.Int64N(3000)
		}
		in.Calls = append(in.Calls, wire.Submission{ID: fmt.Sprintf("%s-%d-%d", group, n, i), Body: []byte("x"), CallOptions: options})
	}
	return in
}

// audit runs once the queues are empty.
func (s *tenants) audit() {
	t := s.c.t
	for i, group := range tenantGroups {
		var counts *wire.Group
		var calls *wire.Invocations
		testenv.Within(t, waitTimeout, "read the group "+group, func() (err error) {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			if counts, err = s.client.WaitGroup(ctx, "default", group); err == nil {
				calls, err = s.client.Invocations(ctx, wire.InvocationQuery{Group: group, Limit: client.All})
			}
			return err
		})
		status := map[string]string{}
		listed := map[string]uint64{}
		for _, call := range calls.Items {
			status[call.ID] = call.Status
			listed[call.Status]++
		}
		want := wire.Group{
			Group: group, Succeeded: listed[wire.InvocationSucceeded], Failed: listed[wire.InvocationFailed], Cancelled: listed[wire.InvocationCancelled],
			Total: uint64(len(status)),
		}
		if *counts != want {
			t.Errorf("the counts are %+v, but the calls are %+v", *counts, want)
		}
		for _, id := range s.acknowledged[i] {
			if mayCancel := i >= 2; status[id] == "" || status[id] == wire.InvocationCancelled && !mayCancel {
				t.Errorf("%s was acknowledged, and has the status %q", id, status[id])
			}
		}
		t.Logf("%+v", *counts)
	}
}
