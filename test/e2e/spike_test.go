package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

// TestSpikeReachesTheLimitWithoutTheLeader sends 500 concurrent calls to a cold
// function through five nodes. It must scale exactly to its limit, with no failures, no
// retries and no leader write per instance.
func TestSpikeReachesTheLimitWithoutTheLeader(t *testing.T) {
	t.Parallel()
	const callers, limit, concurrency = 500, 100, 4 // more callers than slots, so the last instance is needed too
	// A hundred starts at once must not delay the nodes, which is what the lower priority is for.
	c := newClusterWith(t, 5, func(int) []string { return []string{"--normal-priority=false"} })
	c.awaitHealthy(3, formTime) // promotions are log writes too
	c.deploy("spike", wire.FunctionSpec{
		MaxInstances: limit, Concurrency: concurrency, MemoryBytes: 32 << 20, TimeoutMS: 120_000,
		StartTimeoutMS: 60_000, // they share the processors
	})
	awaitShares(t, c)
	written := func() uint64 {
		s, err := c.status(c.leader())
		if err != nil {
			t.Fatal(err)
		}
		return s.Index
	}
	before := written()
	l := startLoadOf(c, c.once(), ledger.Order{Op: ledger.OpNote, HoldMS: 1000}, callers, "spike")
	defer l.finish()
	await(t, 2*time.Minute, "the function grows to its limit", func() error {
		if n := l.instances(); n < limit {
			return fmt.Errorf("%d instances have answered", n)
		}
		return nil
	})
	writes := written() - before
	entries := l.finish()
	failed := 0
	for _, e := range entries {
		if e.err == nil {
			continue
		}
		if failed++; failed <= 5 {
			t.Errorf("%s failed: %v", e.id, e.err)
		}
	}
	if n := l.instances(); n > limit {
		t.Errorf("%d instances, %d are allowed", n, limit)
	}
	t.Logf("%d calls, %d failed, %d writes", len(entries), failed, writes)
	if writes > limit/4 {
		t.Errorf("%d writes while %d instances started", writes, limit)
	}
}

// instances counts the instances that have responded.
func (l *load) instances() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := map[string]bool{}
	for _, e := range l.entries {
		if e.err == nil {
			seen[e.execution().Instance] = true
		}
	}
	return len(seen)
}
