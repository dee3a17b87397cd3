package e2e

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// These cases of the conformance suite cover the schedules that a program makes.

// farAway is an expression that does not come due during a test.
const farAway = "at(2099-12-24T18:00:00)"

// listedSchedule is what a driver says about a schedule. Go's has no options.
type listedSchedule struct {
	Key, Cron, Zone, Problem string
	Payload                  any
	Next, Last               time.Time
	Group, Priority, Unique  string
	OrderKey                 string `json:"order_key"`
	Attributes               map[string]string
}

// fillPageOfSchedules stores schedules whose keys sort first, so that each client finds its own only on a later page.
func (c clientCluster) fillPageOfSchedules(t *testing.T) {
	const pageSize = 100
	cl := c.client()
	var all sync.WaitGroup
	for n := range pageSize {
		all.Go(func() {
			if _, err := cl.PutSchedule(t.Context(), "default", "task", wire.ScheduleSpec{Key: fmt.Sprint("& ü+", n), Cron: farAway}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// schedules lists those whose keys are the user's own.
func (u sdkUser) schedules() []listedSchedule {
	u.t.Helper()
	all := must[[]listedSchedule](u, op("schedules", "task"))
	return slices.DeleteFunc(all, func(s listedSchedule) bool { return !strings.HasPrefix(s.Key, u.own("")) })
}

func conformSchedules(u sdkUser) {
	url, plain := u.own("https://example.com/Zoë?a=1&b=+ #%\n"), u.own("plain")
	must[any](u, op("schedule", "task", plain, "0 3 * * *", 1).with(fields{"group": "replaced"}))
	must[any](u, op("schedule", "task:live", plain, farAway, "text"))
	options := fields{"zone": "Europe/Berlin", "group": "acme", "priority": "low", "key": "in order", "unique": "one", "attributes": fields{"user": "Zoë"}}
	must[any](u, op("schedule", "task", url, farAway, fields{"n": 1}).with(options))
	evening := time.Date(2099, 12, 24, 18, 0, 0, 0, time.UTC)
	want := []listedSchedule{
		{
			Key: url, Cron: farAway, Zone: "Europe/Berlin", Payload: fields{"n": 1.0}, Next: evening.Add(-time.Hour),
			Group: "acme", Priority: "low", OrderKey: "in order", Unique: "one", Attributes: map[string]string{"user": "Zoë"},
		},
		{Key: plain, Cron: farAway, Payload: "text", Next: evening, Priority: "normal", Attributes: map[string]string{}},
	}
	for i, s := range want {
		if u.is("/go/") {
			want[i] = listedSchedule{Key: s.Key, Cron: s.Cron, Zone: s.Zone, Payload: s.Payload, Next: s.Next}
		}
		if u.is("-fake/") { // it does not parse expressions
			want[i].Next = time.Time{}
		}
	}
	if got := u.schedules(); !reflect.DeepEqual(got, want) {
		u.t.Errorf("got the schedules %+v, want %+v", got, want)
	}
	u.want(op("unschedule", "task", url), true)
	u.want(op("unschedule", "task", url), false)
	u.want(op("unschedule", "task", plain), true)

	inner := fields{"steps": []step{op("schedule", "task", plain, farAway, 1)}}
	must[any](u, op("wait", must[string](u, op("submit", u.callee(), inner).with(fields{"group": u.own("parent")}))))
	if got := u.schedules(); len(got) != 1 || got[0].Group != "" {
		u.t.Errorf("the handler of a call with a group has left the schedules %+v", got)
	}
}

func conformScheduleRefusals(u sdkUser) {
	key := u.own("refused")
	refused := []step{
		op("schedule", "task", "", farAway, 1),
		op("schedule", "task", strings.Repeat("ü", 129), farAway, 1),
		op("schedule", "task", key, "", 1),
		op("schedule", "task", key, farAway, strings.Repeat("x", wire.MaxSubmittedBody+1)),
		op("schedule", "task", key, farAway, 1).with(fields{"priority": "urgent"}),
		op("unschedule", "task", ""),
	}
	if !u.is("-fake/") { // it does not parse expressions
		refused = append(refused, op("schedule", "task", key, "daily", 1), op("schedule", "task", key, farAway, 1).with(fields{"zone": "Mars/Olympus"}))
	}
	for _, s := range refused {
		u.fails(s, "InvalidRequest")
	}
	u.fails(op("schedule", "absent", key, farAway, 1), "NotFound")
	u.want(op("unschedule", "task", key), false)
}

// startSchedule stores a schedule that runs every second, and returns the check of its runs. The other cases fill the time between the two.
func (u sdkUser) startSchedule() (verify func()) {
	name, payload := u.own("often"), fields{"text": "Grüße"}
	must[any](u, op("schedule", "task", name, "rate(1 second)", payload).with(fields{"group": name, "unique": name}))
	return func() {
		testenv.Until(u.t, "the schedule has run", func() bool {
			return slices.ContainsFunc(u.schedules(), func(s listedSchedule) bool { return !s.Last.IsZero() })
		})
		u.want(op("unschedule", "task", name), true)
		calls := must[[]struct{ ID string }](u, op("list").on("group", name))
		if len(calls) == 0 {
			u.t.Fatal("the schedule has submitted no call")
		}
		u.want(op("wait", calls[0].ID), payload)
	}
}
