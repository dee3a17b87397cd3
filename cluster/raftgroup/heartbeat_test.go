package raftgroup

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/test/testenv"
)

func TestHeartbeatIsSentOnlyAfterASilence(t *testing.T) {
	t.Parallel()
	const silence = 100 * time.Millisecond
	for _, c := range []struct {
		name           string
		requests       int
		roundTrip, due time.Duration
	}{
		{"no other request", 0, 0, silence},
		{"it counts from the sending of the last request", 5, 40 * time.Millisecond, 4*40*time.Millisecond + silence},
		{"a request that hangs postpones nothing", 1, time.Second, silence},
	} {
		t.Run(c.name, func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				p := heartbeatPacer{silence: silence}
				began := time.Now()
				p.wait("member") // the first is due at once
				due := make(chan time.Duration)
				go func() {
					p.wait("member")
					due <- time.Since(began)
				}()
				for range c.requests {
					sent := time.Now()
					backoff.Sleep(t.Context(), c.roundTrip)
					p.accepted("member", sent)
				}
				if got := <-due; got != c.due {
					t.Errorf("the heartbeat was due after %v, want %v", got, c.due)
				}
			})
		})
	}
}
