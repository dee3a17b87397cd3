package raftgroup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// grownGroup is three voters with a segmented log. The test chooses the size of their state and of their disks.
type grownGroup struct {
	*testCluster
	*disks
	free sync.Map // bytes by NodeID
}

func newGrownGroup(t *testing.T, size int64) *grownGroup {
	w := &grownGroup{disks: &disks{by: map[NodeID]*diskRecord{}}}
	w.size.Store(size)
	w.testCluster = newTestCluster(t, 3, func(c *Config) {
		w.disks.tune(t)(c)
		onDisk(c)
		c.SegmentedLog = true
		c.Limits.SnapshotBytes, c.Limits.TrailingBytes = 20_000, 10_000
		c.Disk.Low = 1000
		c.Disk.Free = func(string) (int64, error) {
			free, _ := w.free.LoadOrStore(c.ID, 1<<30)
			return int64(free.(int)), nil
		}
	})
	w.awaitQuorum("three healthy voters", func(q Quorum) bool { return q.Healthy == 3 })
	return w
}

func (w *grownGroup) awaitQuorum(what string, holds func(Quorum) bool) {
	w.t.Helper()
	testenv.Eventually(w.t, what, func() error {
		if q := w.leader().group.Quorum(w.t.Context()); !holds(q) {
			return fmt.Errorf("the quorum is %+v", q)
		}
		return nil
	})
}

// miss stops a follower while the others write 100 KB, and then lets them compact their logs.
func (w *grownGroup) miss() *node {
	late := w.others(w.leader())[0]
	w.propose("a=0") // so that it knows all voters
	w.agree(w.nodes...)
	late.kill()
	for range 50 {
		w.propose(strings.Repeat("x", 2000))
	}
	w.agree(w.others(late)...)
	for _, nd := range w.others(late) {
		if err := nd.group.Compact(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
	return late
}

func TestLogIsKeptForTheSlowestMemberUpToTheSizeOfTheState(t *testing.T) {
	t.Parallel()
	for size, copies := range map[int64]int{200_000: 0, 20_000: 1} {
		testenv.Simulate(t, func(t *testing.T) {
			w := newGrownGroup(t, size)
			late := w.miss()
			old := w.leader()
			old.kill() // its follower must have kept the log too
			late.start()
			w.propose("a=1")
			old.start()
			w.agree(w.nodes...)
			if _, restored := w.of(late).counts(); restored != copies {
				t.Errorf("with a state of %d bytes, it took %d copies", size, restored)
			}
			testenv.Until(t, "the log shrinks without further writes", func() bool {
				first, last := w.leader().group.file.Bounds()
				return last-first < 20
			})
		})
	}
}

func TestReceiverVotesDuringACopyAndEndsOneThatStalls(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newGrownGroup(t, 1000)
		late := w.miss()
		old := w.leader()
		w.free.Store(old.id, 100) // too little for a temporary file
		stalled := make(chan struct{})
		defer close(stalled)
		w.of(old).stall.Store(&stalled)
		late.start()
		w.awaitQuorum("a copy", func(q Quorum) bool { return len(q.Behind) == 1 && q.Behind[0].Sent > 0 && q.Healthy == 2 })
		w.testCluster.mu.Lock()
		for l := range w.conns { // a frozen sender keeps its connections
			if l.ends == [2]string{old.addr, late.addr} {
				delete(w.conns, l)
			}
		}
		w.testCluster.mu.Unlock()
		old.group.raft.Shutdown()
		w.isolate(old)
		w.propose("a=1")
		w.agree(w.others(old)...)
	})
}

func TestCopyWaitsForRoomAndSaysSo(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newGrownGroup(t, 20<<10)
		late := w.miss()
		w.free.Store(late.id, 15<<10)
		late.start()
		w.awaitQuorum("a stalled member", func(q Quorum) bool {
			return len(q.Behind) == 1 && q.Behind[0].Stalled && strings.Contains(q.Behind[0].Error, "5 KiB more")
		})
		w.free.Delete(late.id)
		w.awaitQuorum("its recovery", func(q Quorum) bool { return q.Healthy == 3 && len(q.Behind) == 0 })
	})
}

func TestMajorityOfTheDisksLimitsTheState(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newGrownGroup(t, 35<<20)
		g, small := w.leader().group, w.others(w.leader())[0]
		tiny := w.others(w.leader())[1]
		w.free.Store(tiny.id, 1<<20)
		w.free.Store(small.id, 90<<20)
		w.awaitQuorum("a warning", func(q Quorum) bool { return q.Storage.LimitedBy == small.id && q.Storage.AlmostFull() })
		for _, step := range []struct {
			size int64
			want error
		}{{39 << 20, nil}, {41 << 20, errdefs.ErrDiskFull}, {39 << 20, nil}, {41 << 20, errdefs.ErrDiskFull}} {
			w.size.Store(step.size)
			if _, _, err := g.Propose(t.Context(), []byte("a=1")); !errors.Is(err, step.want) {
				t.Errorf("at %d bytes: %v", step.size, err)
			}
			_, _, err := g.ProposeSystem(t.Context(), []byte("a="))
			check(t, err)
		}
		w.free.Delete(small.id)
		w.propose("a=2")

		// A voter that is down has no room to offer.
		small.kill()
		w.awaitQuorum("the limit of the other two", func(q Quorum) bool { return q.Storage.LimitedBy == tiny.id && q.Storage.Missing > 0 })
	})
}

func TestOneDiskWithoutRoomStopsNoWrites(t *testing.T) {
	t.Parallel()
	for size, free := range map[int64]int{35 << 20: 1 << 20, 0: 600} { // no room for a copy, and below the watermark
		testenv.Simulate(t, func(t *testing.T) {
			w := newGrownGroup(t, size)
			short := w.leader()
			w.free.Store(short.id, free)
			named := func(q Quorum) bool { return slices.Equal(q.NoRoom, []NodeID{short.id}) }
			w.awaitQuorum("its name", named)
			_, _, err := short.group.Propose(t.Context(), []byte("a=1"))
			check(t, err)
			w.awaitQuorum("another leader", func(q Quorum) bool { return named(q) && q.Leader != short.id })
			_, _, err = w.leader().group.Propose(t.Context(), []byte("a=2"))
			check(t, err)
			if _, _, err := short.group.Propose(t.Context(), []byte("a=3")); !errors.Is(err, ErrNotLeader) {
				t.Errorf("the former leader: %v", err)
			}
		})
	}
}

func TestMemberStallsUnlessItGains(t *testing.T) {
	t.Parallel()
	copying := func(seconds int) func(*lags, int) uint64 {
		return func(l *lags, second int) uint64 {
			l.advanceCopy("n", int64(second%seconds+1), int64(seconds))
			if second%seconds == seconds-1 {
				l.endCopy("n", nil)
			}
			return uint64(1000 + second)
		}
	}
	for name, c := range map[string]struct {
		distance func(l *lags, second int) uint64
		stalled  bool
	}{
		"gaining":       {func(_ *lags, s int) uint64 { return uint64(1000 - s) }, false},
		"after a burst": {func(_ *lags, s int) uint64 { return uint64(300 + min(s, 5)*1000 - s) }, false},
		"stuck":         {func(*lags, int) uint64 { return 1000 }, true},
		"losing":        {func(_ *lags, s int) uint64 { return uint64(1000 + s) }, true},
		"hanging copy": {func(l *lags, s int) uint64 {
			if s == 0 {
				l.advanceCopy("n", 9, 9)
			}
			return 1000
		}, true},
		"one long copy":      {copying(100), false},
		"one copy upon copy": {copying(25), true},
	} {
		testenv.FakeTime(t, func(t *testing.T) {
			l := &lags{window: 10 * time.Second, members: map[NodeID]*lag{}}
			for second := range 90 {
				l.observe("n", c.distance(l, second))
				time.Sleep(time.Second)
			}
			if got := l.list(); len(got) != 1 || got[0].Stalled != c.stalled {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}

func TestReadOnTheLeaderDoesNotWaitForItsOwnEntries(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, states := newDiskVoters(t, 3)
		old := w.leader()
		next := w.others(old)[0]
		for _, nd := range w.nodes {
			states.of(nd).refuse(errNoSpace)
		}
		var writing sync.WaitGroup
		defer writing.Wait()
		index := old.group.raft.LastIndex() + 1
		writing.Go(func() { _, _, _ = old.group.Propose(t.Context(), []byte("a=1")) })
		testenv.Until(t, "a commit", func() bool { return old.group.raft.CommitIndex() >= index })
		check(t, old.group.ConfirmLeadership(t.Context()))
		states.of(old).refuse(nil)

		// The next leader must wait, because this one has acknowledged the entry.
		check(t, old.group.TransferLeadership(t.Context(), next.id))
		testenv.Until(t, "the next leader", next.group.IsLeader)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if next.group.ConfirmLeadership(ctx) == nil || old.group.ConfirmLeadership(t.Context()) == nil {
			t.Error("a stale state may be read")
		}
		states.of(next).refuse(nil)
		check(t, next.group.ConfirmLeadership(t.Context()))
	})
}

// countingStore counts the writes to a log.
type countingStore struct {
	memStore
	writes *atomic.Int32
}

func (s countingStore) StoreLogs(logs []*raft.Log) error {
	s.writes.Add(1)
	return s.memStore.StoreLogs(logs)
}

func TestCatchingUpIsPacedByBytes(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		d := &disks{by: map[NodeID]*diskRecord{}}
		w := newVoters(t, 3, func(c *Config) {
			d.tune(t)(c)
			c.Limits = DefaultLimits()
		})
		late := w.others(w.leader())[0]
		late.kill()
		for range 500 {
			w.propose(strings.Repeat("x", 10_000))
		}
		var writes atomic.Int32
		late.log = countingStore{late.log.(memStore), &writes}
		late.start()
		d.of(late).refuse(errNoSpace)
		testenv.Until(t, "the first entries", func() bool { return writes.Load() > 0 })
		time.Sleep(time.Second) // sleeps in simulated time
		if n := late.group.LastIndex(); n > 250 {
			t.Errorf("%d entries wait in memory", n)
		}
		d.of(late).refuse(nil)
		w.agree(w.nodes...)
		if n := writes.Load(); n > 7 {
			t.Errorf("5 MB took %d requests", n)
		}
	})
}

// With a pipeline, this stalled for 20 s within 25 rounds. It needs real time and real connections.
func TestFollowerCatchesUpAfterARefusedAppend(t *testing.T) {
	disks := newFaults()
	w := newVoters(t, 3, func(c *Config) {
		stableLeader(c)
		c.Timings.RPC = time.Hour // no timeout ends a stall
		disks.tune(c)
	})
	leader := w.leader()
	follower := w.others(leader)[0]
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _, _ = leader.group.Propose(ctx, []byte("a=1"))
			}
		})
	}
	for round := range testenv.Size(10, 200) {
		for _, full := range []bool{true, false} {
			disks.of(follower).setFull(full)
			time.Sleep(100 * time.Millisecond) // sleeps while the fault lasts
		}
		want := leader.group.Applied()
		testenv.Until(t, fmt.Sprint("entries in round ", round), func() bool { return follower.group.Applied() >= want })
	}
}

// The leader's first snapshot is the copy that it got itself, so its log lacks that snapshot's entry.
func TestOneCopyIsEnoughFromALeaderThatGotOne(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newGrownGroup(t, 20_000)
		leader := w.miss()
		leader.start()
		w.propose("a=1")
		w.agree(w.nodes...)
		check(t, w.leader().group.TransferLeadership(t.Context(), leader.id))
		testenv.Until(t, "the next leader", leader.group.IsLeader)
		stalled := make(chan struct{})
		w.of(leader).stall.Store(&stalled)
		added := w.add()
		added.start()
		w.awaitQuorum("a copy", func(q Quorum) bool { return len(q.Behind) == 1 && q.Behind[0].Size > 0 })
		w.propose("a=2")
		err := leader.group.Compact(t.Context())
		close(stalled)
		w.propose("a=3")
		w.agree(w.nodes...)
		if _, copies := w.of(added).counts(); copies != 1 || err != nil {
			t.Errorf("it took %d copies: %v", copies, err)
		}
	})
}

func TestCopyBelowTheWatermarkStopsNoWrites(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newGrownGroup(t, 0)
		leader := w.leader()
		g := leader.group
		file, err := g.Scratch()
		check(t, err)
		_, err = io.CopyN(file, rand.Reader, 1<<20)
		check(t, err, file.Sync())
		w.free.Store(w.others(leader)[0].id, 600) // so the leader's disk decides
		w.awaitQuorum("a full follower", func(q Quorum) bool { return len(q.NoRoom) == 1 })
		w.free.Store(leader.id, 600)
		testenv.Until(t, "a low disk", func() bool { return g.DiskFree() == 600 })
		w.propose("a=1")
		check(t, file.Close())
		testenv.Until(t, "a refusal without the copy", func() bool { return errors.Is(g.admitGrowth(), errdefs.ErrDiskFull) })
	})
}
