package gossip

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/gossip/gossiptest"
	"github.com/covey-dev/covey/test/testenv"
)

// swarmSize returns the member count for the scale tests. The measurements in
// docs/internals/gossip.md set it with COVEY_GOSSIP_MEMBERS.
func swarmSize(t *testing.T) int {
	t.Helper()
	if text := os.Getenv("COVEY_GOSSIP_MEMBERS"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if testenv.Soak() {
		return 200
	}
	return 40
}

// span returns the full duration when taking measurements, and a sixth of it otherwise.
func span(full time.Duration) time.Duration {
	if os.Getenv("COVEY_SOAK")+os.Getenv("COVEY_GOSSIP_MEMBERS") == "" {
		return full / 6
	}
	return full
}

// inSwarm runs f in virtual time with a converged swarm.
func inSwarm(t *testing.T, seed uint64, f func(t *testing.T, s *swarm)) {
	n := swarmSize(t)
	testenv.FakeTime(t, func(t *testing.T) {
		s := newSwarm(t, n, gossiptest.NewNetwork(seed, 500*time.Microsecond), DefaultTimings())
		// memberlist's remaining goroutines exit when their timeouts expire.
		defer time.Sleep(5 * time.Minute)
		defer s.close()
		start := time.Now()
		if err := await(10*time.Minute, s.converged); err != nil {
			t.Fatal(err)
		}
		t.Logf("%d members found together after %v", n, time.Since(start))
		time.Sleep(span(time.Minute)) // Let the join broadcasts die down.
		f(t, s)
	})
}

// measure makes changes at a given rate and logs their propagation time and cost.
func (s *swarm) measure(t *testing.T, name string, perSecond int, span time.Duration) {
	t.Helper()
	s.forget()
	before, streamBefore := s.bytes()
	start := time.Now()
	for i := range perSecond * int(span/time.Second) {
		s.announce(i%len(s.members), s.next.Add(1))
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	time.Sleep(span - time.Since(start)) // Without changes: just wait.
	sent, stream := s.bytes()
	perMember := func(n int64) float64 {
		return float64(n) / float64(len(s.members)) / span.Seconds()
	}
	err := await(30*time.Minute, s.spread)
	half, most, all, worst, missing := s.times()
	t.Logf("%s: 50%% %.2fs, 99%% %.2fs, 100%% %.2fs, worst %.2fs, missing %d; %.0f B/s and member, of it push/pull %.0f",
		name, half.Seconds(), most.Seconds(), all.Seconds(), worst.Seconds(), missing,
		perMember(sent-before), perMember(stream-streamBefore))
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

// checkNoDeaths fails the test if any member was declared dead.
func (s *swarm) checkNoDeaths(t *testing.T, when string) {
	t.Helper()
	t.Logf("%s: suspected %d, declared dead %d", when, s.suspects.Load(), s.deaths.Load())
	if n := s.deaths.Load(); n != 0 {
		t.Errorf("%s: living members were declared dead %d times", when, n)
	}
}

// Every change reaches every member and none is declared dead, with or without packet
// loss. Swarm tests are not parallel, because they would starve real-time tests of CPU.
func TestWarmSetsSpreadAtSize(t *testing.T) {
	for _, loss := range []int64{0, 100} {
		t.Run(fmt.Sprintf("loss %d in 1000", loss), func(t *testing.T) {
			inSwarm(t, 1, func(t *testing.T, s *swarm) {
				s.net.Loss.Store(loss)
				s.measure(t, "idle", 0, span(time.Minute))
				s.measure(t, "1 change/s", 1, span(30*time.Second))
				s.measure(t, "10 changes/s", 10, span(30*time.Second))
				s.checkNoDeaths(t, "at rest")
			})
		})
	}
}

// A fifth of the members are paused at any time, for up to 1.5s. At worst they become
// suspect.
func TestStarvedMembersAreNotDeclaredDead(t *testing.T) {
	inSwarm(t, 2, func(t *testing.T, s *swarm) {
		ctx, cancel := context.WithCancel(t.Context())
		var starving sync.WaitGroup
		rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
		starving.Go(func() { s.starve(ctx, rng, 1500*time.Millisecond) })
		time.Sleep(span(time.Minute))
		s.measure(t, "starved, 1 change/s", 1, span(30*time.Second))
		cancel()
		starving.Wait()
		s.checkNoDeaths(t, "starved")
		if err := await(10*time.Minute, s.converged); err != nil {
			t.Error(err)
		}
	})
}
