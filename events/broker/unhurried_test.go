package broker

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

func TestACallIsUnhurriedOnlyIfNothingWaitsForIt(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		o := newOffice(t, events.Policy{Serve: true})
		expect := func(when string, want bool) {
			t.Helper()
			d := o.next("all")
			if d == nil || d.GetUnhurried() != want {
				t.Fatalf("%s: got %v", when, d)
			}
			o.finish(d)
		}
		await := func(app string) {
			if _, err := o.await(t.Context(), &eventspb.BrowseRequest{Prefix: events.Name(events.KindAsync, app, ""), Id: "ended", WaitMs: 1}); err != nil {
				t.Fatal(err)
			}
		}
		o.send(numbered(1, 2)...)
		expect("before another call", false)
		expect("the last call", true)
		await("other")
		o.send(numbered(1, 1)...)
		expect("after a wait in another app", true)
		await("app")
		o.send(numbered(1, 1)...)
		expect("after a wait in its app", false)
		time.Sleep(awaitedFor + time.Second)
		o.send(numbered(1, 1)...)
		expect("long after that wait", true)
	})
}
