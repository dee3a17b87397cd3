package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/test/testenv"
)

func TestOnlyAReplicaWithoutProgressIsStuck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sample      func(n Index) (applied, committed Index)
		from, until Index // the samples after which it is stuck
	}{
		"idle":             {sample: func(Index) (Index, Index) { return 7, 7 }},
		"always behind":    {sample: func(n Index) (Index, Index) { return n, 100 * n }},
		"in bursts":        {sample: func(n Index) (Index, Index) { return n / stallSamples, 100 }},
		"one entry behind": {func(Index) (Index, Index) { return 7, 8 }, stallSamples, 30},
		"recovering":       {func(n Index) (Index, Index) { return max(n, 10), n + 11 }, stallSamples, 21},
	} {
		var s Stall
		for n := range Index(30) {
			s.Observe(c.sample(n))
			if want := c.from <= n && n < c.until; want != (s.Err() != nil) {
				t.Errorf("%s, sample %d: %v", name, n, s.Err())
			}
		}
	}
}

// hang blocks Apply until the returned function is called.
func (r *record) hang() (release func()) {
	gate := make(chan struct{})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.before = func() { <-gate }
	return sync.OnceFunc(func() { close(gate) })
}

func TestVoterThatIsStuckOneEntryBehindIsUnhealthy(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*grownGroup, *node) (end func()){
		"hanging state": func(_ *grownGroup, nd *node) func() { return nd.fsm.hang() },
		"state without space": func(w *grownGroup, nd *node) func() {
			w.of(nd).refuse(errNoSpace)
			return func() { w.of(nd).refuse(nil) }
		},
	} {
		for _, leads := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", leads ", leads), func(t *testing.T) {
				testenv.Simulate(t, func(t *testing.T) {
					w := newGrownGroup(t, 1000)
					stuck := w.leader()
					if !leads {
						stuck = w.others(stuck)[0]
					}
					end := fault(w, stuck)
					defer end()
					w.propose("a=1")
					w.awaitQuorum("no fault tolerance", func(q Quorum) bool { return q.Healthy == 2 && stuck.group.Stuck() != nil })
					end()
					w.awaitQuorum("its recovery", func(q Quorum) bool { return q.Healthy == 3 && stuck.group.Stuck() == nil })
				})
			})
		}
	}
}

func TestLeaderThatCannotHandOverExits(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, nil)
		old := w.leader()
		defer old.fsm.hang()()
		for range 150 { // more than Raft queues for its state machine
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
			_, _, _ = old.group.Propose(ctx, []byte("a=1"))
			cancel()
		}
		testenv.Until(t, "an exit", func() bool { return len(old.exits) > 0 })
	})
}

func TestConflictingLogIsRepaired(t *testing.T) {
	t.Parallel()
	for _, stateOnDisk := range []bool{false, true} {
		testenv.Simulate(t, func(t *testing.T) {
			states := &disks{by: map[NodeID]*diskRecord{}}
			w := newTestCluster(t, 3, func(c *Config) {
				if stateOnDisk {
					states.tune(t)(c)
				}
				onDisk(c)
				c.Limits.TrailingEntries = 10
				c.Timings.Replace = time.Hour
			})
			healthy := func() bool { return w.leader().group.Quorum(t.Context()).Healthy == 3 }
			testenv.Until(t, "three voters", healthy)
			old := w.leader()
			common := w.propose("a=1")
			old.dieWithUncommitted(60)
			for range 20 {
				w.propose("a=2")
			}
			w.agree(w.others(old)...)
			for _, nd := range w.others(old) {
				check(t, nd.group.Compact(t.Context()))
			}
			w.propose("a=3")

			// Without a quorum of the others, it keeps running and keeps its files.
			third := w.others(old)[0]
			third.kill()
			old.wantEnd = ErrConflictingLog
			old.start()
			testenv.Until(t, "a conflict", func() bool { return errors.Is(old.group.Stuck(), ErrConflictingLog) })
			time.Sleep(20 * time.Second) // sleeps in simulated time
			if len(old.ran) > 0 {
				t.Fatal("it has stopped for a repair that it cannot get")
			}
			if batch, _ := old.group.Follow(t.Context(), common+18, 1<<20); !batch.SnapshotNeeded {
				t.Errorf("it feeds uncommitted entries: %+v", batch)
			}

			third.start()
			testenv.Until(t, "the end of Run", func() bool { return len(old.ran) > 0 })
			old.kill()
			old.wantEnd = nil
			old.start()
			w.agree(w.nodes...)
			testenv.Until(t, "three voters again", healthy)
			if kept, _ := filepath.Glob(old.dir + ".damaged-*"); len(kept) > 0 {
				t.Errorf("the status would blame the disk for %v", kept)
			}
		})
	}
}

// dieWithUncommitted kills a leader, and adds entries to its log that it has sent to no other member.
func (nd *node) dieWithUncommitted(count uint64) {
	t := nd.w.t.(*testing.T)
	term := nd.group.Term()
	nd.kill()
	log, err := raftlog.Open(nd.group.cfg.store())
	check(t, err)
	_, last := log.Bounds()
	for n := range count {
		check(t, log.StoreLog(&raft.Log{Index: last + 1 + n, Term: term, Data: []byte("a=uncommitted")}))
	}
	check(t, log.Close())
}
