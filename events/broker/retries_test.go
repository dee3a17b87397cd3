package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestRetriesAndFirstAttemptsShareThePlaces(t *testing.T) {
	for _, places := range []int{1, 2, 10} {
		t.Run(fmt.Sprint(places), func(t *testing.T) {
			place(t, func(p *placing) {
				p.runners = map[state.VersionNumber][]string{1: {"a"}}
				p.node("a", int32(places), func(*eventspb.Delivery) (time.Duration, bool) { return time.Second, false })
				p.send(numbered(1, 2000)...)
				ran, byNode := p.after(200 * time.Second)
				if first, all := len(ran), byNode["a"]; all < 190*places || 2*first < all || 4*first > 3*all {
					p.Errorf("%d of %d calls were first attempts", first, all)
				}
			})
		})
	}
}

func TestRetriesGetEveryPlaceWhileNothingElseWaits(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a"}}
		p.node("a", 10, func(d *eventspb.Delivery) (time.Duration, bool) { return time.Second, d.GetLease().GetAttempt() > 1 })
		p.send(numbered(1, 10)...)
		if _, byNode := p.after(2 * time.Second); byNode["a"] != 20 {
			p.Errorf("%d calls have begun", byNode["a"])
		}
	})
}
