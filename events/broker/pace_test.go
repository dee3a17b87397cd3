package broker

import (
	"math"
	"slices"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/window"
)

// limit changes the placement of every message, and starts three nodes with room for all.
func (p *placing) limit(change func(*events.Placement), call func(*eventspb.Delivery) (time.Duration, bool)) {
	nodes := []string{"a", "b", "c"}
	p.runners = map[state.VersionNumber][]string{1: nodes}
	place := p.policy.Place
	p.policy.Place = func(s *eventspb.Stored) events.Placement {
		placement := place(s)
		change(&placement)
		return placement
	}
	for _, node := range nodes {
		p.node(node, 10_000, call)
	}
}

func (p *placing) held() *eventspb.Hold {
	res, err := p.inspect(p.ctx, placedQueue)
	if err != nil {
		p.Fatal(err)
	}
	return res.GetQueues()[0].GetHold()
}

func TestWindowKeepsABacklogOutOfAPool(t *testing.T) {
	place(t, func(p *placing) {
		const query = 200 * time.Millisecond
		freeAt := make([]time.Time, 12)
		var longest time.Duration
		p.limit(func(pl *events.Placement) { pl.Timeout = 30 * time.Second }, func(*eventspb.Delivery) (time.Duration, bool) {
			slices.SortFunc(freeAt, time.Time.Compare)
			took := max(time.Until(freeAt[0]), 0) + query
			freeAt[0] = time.Now().Add(took)
			longest = max(longest, took)
			return took, true
		})
		p.send(numbered(1, 600)...)
		p.after(5 * time.Second)
		if h := p.held(); h.GetReason() != eventspb.Hold_REASON_WINDOW || h.GetLimit() < 12 || h.GetLimit() > 36 {
			p.Errorf("the backlog is held by %v", h)
		}
		if h := p.held(); h.GetWaitingMs() < 4900 || h.GetWaitingMs() > 5100 {
			p.Errorf("after 5 s on the fake clock, the next message has waited for %d ms", h.GetWaitingMs())
		}
		if ran, _ := p.after(6 * time.Second); len(ran) != 600 || longest > 4*query {
			p.Errorf("%d calls have begun, and the longest took %v", len(ran), longest)
		}
	})
}

func TestCallsWithOneAttemptAwaitAResultBeforeTheyFillAPlainPool(t *testing.T) {
	for name, single := range map[string]bool{"several attempts": false, "one attempt": true} {
		t.Run(name, func(t *testing.T) {
			place(t, func(p *placing) {
				p.limit(func(pl *events.Placement) {
					pl.Timeout = time.Minute
					pl.SingleAttempt = single
				}, takes(7*time.Second))
				p.send(numbered(1, 200)...)
				if ran, _ := p.after(6900 * time.Millisecond); len(ran) < window.PlainPool != single {
					p.Errorf("%d calls have begun before any result", len(ran))
				}
				if ran, _ := p.after(time.Second); len(ran) <= window.PlainPool {
					p.Errorf("%d calls have begun after the first results", len(ran))
				}
			})
		})
	}
}

func TestThrottledGroupGetsAWindowOfItsOwn(t *testing.T) {
	place(t, func(p *placing) {
		partner := rate.NewLimiter(2, 2)
		healthy := 0
		p.limit(func(pl *events.Placement) { pl.Timeout = 30 * time.Second }, func(d *eventspb.Delivery) (time.Duration, bool) {
			if d.GetMessage().GetGroup() == "bolt" {
				healthy++
			} else if !partner.Allow() {
				return 20 * time.Millisecond, false
			}
			return 2 * time.Second, true
		})
		p.send(grouped("acme", 2000)...)
		p.after(25 * time.Second)
		if h := p.held(); h.GetReason() != eventspb.Hold_REASON_WINDOW || h.GetOfGroup() || h.GetGroup() != "acme" {
			p.Errorf("a group that is alone is held by %v", h)
		}
		p.send(grouped("bolt", 400)...)
		p.after(35 * time.Second) // a plain pool needs 29 s
		p.mu.Lock()
		defer p.mu.Unlock()
		if healthy < 400 {
			p.Errorf("%d healthy calls have begun", healthy)
		}
		h := p.held()
		blamesFailures := h.GetCause() == eventspb.Hold_CAUSE_FAILURES || h.GetCause() == eventspb.Hold_CAUSE_PROBING
		if !h.GetOfGroup() || h.GetGroup() != "acme" || !blamesFailures {
			p.Errorf("the throttled group is held by %v", h)
		}
	})
}

func TestRateHoldsAcrossNodes(t *testing.T) {
	for name, tc := range map[string]struct {
		rate events.Rate
		want int // in 10.1 s
	}{
		"five a second":         {events.Rate{PerSecond: 5}, 51},
		"one in four seconds":   {events.Rate{PerSecond: 0.25}, 3},
		"a burst, and then two": {events.Rate{PerSecond: 2, Burst: 30}, 50},
	} {
		t.Run(name, func(t *testing.T) {
			place(t, func(p *placing) {
				p.limit(func(pl *events.Placement) { pl.Rate = tc.rate }, takes(time.Millisecond))
				p.send(numbered(1, 100)...)
				if ran, _ := p.after(10100 * time.Millisecond); len(ran) != tc.want {
					p.Errorf("%d calls have begun, want %d", len(ran), tc.want)
				}
				if h := p.held(); h.GetReason() != eventspb.Hold_REASON_RATE || h.GetLimit() != tc.rate.PerSecond {
					p.Errorf("the backlog is held by %v", h)
				}
			})
		})
	}
}

func TestNodeThatIsStartingGetsOneCallOfARate(t *testing.T) {
	place(t, func(p *placing) {
		p.limit(func(pl *events.Placement) { pl.Rate = events.Rate{PerSecond: 5} }, takes(7*time.Second))
		p.send(numbered(1, 100)...)
		if ran, _ := p.after(6 * time.Second); len(ran) != 3 {
			p.Errorf("%d calls wait for three instances", len(ran))
		}
	})
}

func TestNodeCannotSpendMoreOfARateThanItsBatchCould(t *testing.T) {
	t.Parallel()
	now := time.Now()
	rate := events.Rate{PerSecond: 1}
	l := &leaseManager{buckets: map[state.FunctionKey]*tokenBucket{rate.Function: {filled: now}}}
	c := &messageLease{queue: &queueState{policy: events.Policy{Batch: 10}}, placement: events.Placement{Rate: rate}}
	l.endCall(c, &eventspb.Settle{ExtraCalls: math.MaxInt32})
	if wait := l.bucket(c.queue, rate).wait(rate, now.Add(time.Minute)); wait > 0 {
		t.Errorf("a minute after a batch of ten, the function waits another %v", wait)
	}
}
