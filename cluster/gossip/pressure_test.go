package gossip

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/gossip/gossiptest"
	"github.com/covey-dev/covey/test/testenv"
)

// Members must not be declared dead while the CPUs are heavily oversubscribed. The test
// runs in real time and depends on the machine, so it is a soak test.
func TestSoakMembersUnderCPUPressure(t *testing.T) {
	testenv.Slow(t)
	s := newSwarm(t, swarmSize(t), gossiptest.NewNetwork(3, 0), DefaultTimings())
	defer s.close()
	if err := await(10*time.Minute, s.converged); err != nil {
		t.Fatal(err)
	}
	s.measure(t, "real time", 1, 10*time.Second)
	ctx, cancel := context.WithCancel(t.Context())
	var burning sync.WaitGroup
	for range 4 * runtime.GOMAXPROCS(0) {
		burning.Go(func() {
			for x := uint64(1); ctx.Err() == nil; {
				for range 1 << 20 {
					x = x*2862933555777941757 + 3037000493
				}
				runtime.KeepAlive(x)
			}
		})
	}
	s.measure(t, "real time, CPUs saturated", 1, 30*time.Second)
	cancel()
	burning.Wait()
	s.checkNoDeaths(t, "CPUs saturated")
}
