package dispatch

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestOnlyAnExplicitMaxAgeCountsTheWaitForATurn(t *testing.T) {
	t.Parallel()
	const hour = 60 * 60 * 1000
	for name, c := range map[string]struct {
		free, once bool
		age        time.Duration
		keptMs     int64
	}{
		"default":  {free: true, age: time.Hour, keptMs: 9 * hour},
		"explicit": {age: 10 * time.Hour},
		"once":     {free: true, once: true, age: 10 * time.Hour},
	} {
		retry := DefaultRetry()
		retry.FreeWaits = c.free
		b := &batch{d: &Dispatcher{draining: t.Context()}, kind: events.KindAsync, rule: &Rule{Retry: retry}}
		d := &eventspb.Delivery{Lease: &eventspb.Lease{Attempt: 1}, Message: (&Submission{Once: c.once}).Message(time.Now()), AgeMs: 10 * hour, WaitedMs: 9 * hour}
		if age, s := b.age(d), b.verdict(d, &outcome{kind: failed}); age != c.age || s.GetWaitedMs() != c.keptMs {
			t.Errorf("%s: the age is %v, and the verdict %v", name, age, s)
		}
	}
}
