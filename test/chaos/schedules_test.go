package chaos

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/chaos/history"
	"github.com/covey-dev/covey/test/testenv"
)

// listener is the function that all schedules call.
const listener = "listen"

// periods are the schedules' intervals in seconds, chosen so that runs rarely coincide.
// A schedule catches up on ten missed runs, which covers the longest outage.
var periods = []int64{37, 41, 43, 47, 53, 59}

// schedule is a schedule trigger under test.
type schedule struct {
	name   string
	period int64
	// since is the creation time. All later runs are guaranteed.
	since time.Time
}

// schedules creates the schedule triggers.
func (c *cluster) schedules(cl *client.Client) (all []schedule) {
	c.t.Helper()
	for _, period := range periods {
		b := schedule{name: fmt.Sprintf("beat-%d", period), period: period}
		_, err := cl.PutTrigger(c.t.Context(), "default", b.name, wire.TriggerSpec{
			Function: listener, Schedule: fmt.Sprintf("rate(%d seconds)", period), Misfire: "all",
			Input: `{"id":"` + b.name + `"}`, Attempts: attempts, MinBackoffMS: minBackoffMS, MaxBackoffMS: maxBackoffMS,
		}, 0)
		if err != nil {
			c.t.Fatalf("make schedule %s: %v", b.name, err)
		}
		// Other nodes may not know the trigger yet when PutTrigger returns.
		testenv.Within(c.t, waitTimeout, b.name+" is known", func() error {
			made, err := cl.Trigger(c.t.Context(), "default", b.name)
			if err == nil {
				b.since = made.Created
			}
			return err
		})
		all = append(all, b)
	}
	return all
}

// runs returns the guaranteed runs up to a given time, as events.
func (b *schedule) runs(until time.Time) (all []history.Sent) {
	for n := b.since.Unix()/b.period + 1; n*b.period <= until.Unix(); n++ {
		at := time.Unix(n*b.period, 0)
		all = append(all, history.Sent{
			ID: runID(b.name, at.UTC().Format(time.RFC3339)), Source: "schedule/" + b.name, Subscribers: []string{listener},
			Began: at, Ended: at, Accepted: true, Once: true,
		})
	}
	return all
}

// runID identifies a run by its schedule and due time.
func runID(name, at string) string { return name + "@" + at }
