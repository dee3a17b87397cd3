package async

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// scheduled is a fixture that notes the runs of schedules. Fake time begins at midnight.
type scheduled struct {
	*fixture
	mu   sync.Mutex
	runs []string
}

func openScheduled(t *testing.T, takes time.Duration) *scheduled {
	o := new(scheduled)
	o.fixture = open(t, func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		at, err := time.Parse(time.RFC3339, req.Attributes.Get(asserted.Scheduled))
		o.mu.Lock()
		o.runs = append(o.runs, fmt.Sprintf("%s %s%s", at.Format("15:04"), req.Body, req.Group))
		o.mu.Unlock()
		return new(plugins.Result), errors.Join(err, pause(ctx, takes))
	})
	return o
}

func (o *scheduled) put(key string, s *eventspb.Schedule) error {
	return o.calls.PutSchedule(o.t.Context(), Schedule{App: "default", Function: "f", Key: key, Schedule: s}, false)
}

func (o *scheduled) mustPut(key string, s *eventspb.Schedule) {
	o.t.Helper()
	if err := o.put(key, s); err != nil {
		o.t.Fatal(err)
	}
}

// expectRuns lets some time pass, and checks the runs since the last check.
func (o *scheduled) expectRuns(d time.Duration, want ...string) {
	o.t.Helper()
	time.Sleep(d) // fake time
	o.mu.Lock()
	defer o.mu.Unlock()
	if slices.Sort(o.runs); !slices.Equal(o.runs, want) {
		o.t.Fatalf("the runs were %q, want %q", o.runs, want)
	}
	o.runs = nil
}

func (o *scheduled) list(function string) (keys []string) {
	o.t.Helper()
	for marker, more := "", true; more; more = marker != "" {
		page, err := o.calls.Schedules(o.t.Context(), "default", function, marker, 1)
		if err != nil {
			o.t.Fatal(err)
		}
		for _, s := range page.Schedules {
			keys = append(keys, s.Key)
		}
		marker = page.Next
	}
	return keys
}

func TestSchedulesRunUntilTheyAreReplacedOrDeleted(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := openScheduled(t, 0)
		o.mustPut("https://a/..", &eventspb.Schedule{Cron: "*/2 * * * *", Body: []byte("a"), Group: "@acme"})
		o.mustPut("once", &eventspb.Schedule{Cron: "at(2000-01-01T01:03:00)", Zone: "Europe/Berlin", Body: []byte("once")})
		if got := o.list("f"); !slices.Equal(got, []string{"https://a/..", "once"}) || o.list("other") != nil {
			t.Errorf("the schedules are %q", got)
		}
		o.expectRuns(270*time.Second, "00:02 a@acme", "00:03 once", "00:04 a@acme")
		o.mustPut("https://a/..", &eventspb.Schedule{Cron: "5,7 * * * *", Body: []byte("b")})
		o.expectRuns(2*time.Minute, "00:05 b")
		for _, want := range []error{nil, events.ErrNotFound} {
			if err := o.calls.DeleteSchedule(t.Context(), "default", "f", "https://a/.."); !errors.Is(err, want) {
				t.Errorf("the deletion returns %v, want %v", err, want)
			}
		}
		o.expectRuns(2 * time.Minute)
		if got := o.list(""); got != nil {
			t.Errorf("%q are left", got)
		}
	})
}

func TestLateRunIsNeitherLostNorRepeated(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := openScheduled(t, 0)
		o.mustPut("k", &eventspb.Schedule{Cron: "* * * * *", Body: []byte("old")})
		o.full.Store(true)
		o.expectRuns(190 * time.Second)
		for range 3 { // each arms the timer again
			o.mustPut("k", &eventspb.Schedule{Cron: "* * * * *", Body: []byte("new")})
			time.Sleep(2 * time.Second) // fake time
		}
		o.full.Store(false)
		o.expectRuns(time.Minute, "00:01 new", "00:04 new")
	})
}

func TestScheduleWithAUniqueKeyDoesNotOverlap(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := openScheduled(t, 90*time.Second)
		o.mustPut("k", &eventspb.Schedule{Cron: "* * * * *", Unique: "k"})
		o.expectRuns(250*time.Second, "00:01 ", "00:03 ")
	})
}

func TestBadScheduleIsRefusedAndLosesNothing(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := openScheduled(t, 0)
		o.mustPut("k", &eventspb.Schedule{Cron: "* * * * *", Body: []byte("good")})
		for _, bad := range []*eventspb.Schedule{
			{Cron: "61 * * * *"},
			{Cron: "* * * * *", Zone: "Europe/Atlantis"},
			{Cron: "at(1999-12-31T00:00:00)"},
			{Cron: "* * * * *", Body: []byte("nonsense")},
		} {
			if err := o.put("k", bad); !errors.Is(err, errdefs.ErrInvalid) {
				t.Errorf("%v: %v", bad, err)
			}
		}
		if err := o.put("k", &eventspb.Schedule{Cron: "* * * * *", Qualifier: "beta"}); !errors.Is(err, plugins.ErrNotFound) {
			t.Errorf("for a missing alias: %v", err)
		}
		o.expectRuns(70*time.Second, "00:01 good")
	})
}
