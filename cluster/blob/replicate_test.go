package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// put writes ten chunks, and returns how long that took.
func put(t *testing.T, ctx context.Context, s *Store, seed uint64) (Digest, time.Duration) {
	t.Helper()
	began := time.Now()
	d, _, err := s.Put(ctx, bytes.NewReader(content(seed, 1000)))
	if err != nil {
		t.Fatal(err)
	}
	return d, time.Since(began)
}

func TestWriterSendsOneCopy(t *testing.T) {
	t.Parallel()
	for _, writer := range []string{"a", "d", "x"} { // an owner, another server, and an ephemeral node
		testenv.FakeTime(t, func(t *testing.T) {
			c := newCluster(t, "a", "b", "c", "d")
			c.cacheOnly(nil)
			d, _ := put(t, t.Context(), c.stores[writer], 1)
			synctest.Wait()
			if got := c.holders(d); c.gets[writer] != 10 || !slices.Equal(got[:3], []string{"a", "b", "c"}) {
				t.Errorf("%s wrote to %v, and these sent chunks: %v", writer, got, c.gets)
			}
		})
	}
}

func TestPutWaitsForAsManyReplicasAsRaftDoes(t *testing.T) {
	t.Parallel()
	for voters, waits := range map[int]bool{3: false, 5: true} {
		testenv.FakeTime(t, func(t *testing.T) {
			c := newCluster(t, "a", "b", "c")
			s := c.open("a", func(cfg *Config) { cfg.Voters = func() int { return voters } })
			const frozenFor = 10 * time.Second
			thaw := time.Now().Add(frozenFor)
			c.onCopy = func(to, _ string) error {
				if to == "b" {
					time.Sleep(time.Until(thaw))
				}
				return nil
			}
			ctx, cancel := context.WithCancel(t.Context())
			d, took := put(t, ctx, s, 1)
			cancel() // as a request's end does
			if waits != (took >= frozenFor) {
				t.Errorf("with %d voters and a frozen owner, the write took %v", voters, took)
			}
			time.Sleep(2 * frozenFor)
			if got := c.holders(d); len(got) != 3 {
				t.Errorf("with %d voters: on %v", voters, got)
			}
		})
	}
}

func TestFrozenOwnerDelaysOnlyOneWrite(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		c.onCopy = func(to, _ string) error {
			if to == "b" {
				<-t.Context().Done()
			}
			return nil
		}
		var delay time.Duration
		for seed := range uint64(20) {
			_, took := put(t, Transient(t.Context()), c.stores["a"], seed)
			delay += took
		}
		if delay > hedgeAfter*3/2 {
			t.Errorf("twenty writes waited for %v", delay)
		}
	})
}

// Each owner dies at each chunk of a write in turn.
func TestChainGoesOnAroundAnyNode(t *testing.T) {
	t.Parallel()
	for _, victim := range []string{"a", "b", "c"} {
		for at := range int64(30) {
			testenv.FakeTime(t, func(t *testing.T) {
				c := newCluster(t, "a", "b", "c")
				x := c.cacheOnly(nil)
				var chunks atomic.Int64
				c.onGet = func(string, int64, []byte) error {
					if chunks.Add(1) == at+1 {
						c.change(func() { c.silent[victim] = true })
					}
					return nil
				}
				d, _ := put(t, t.Context(), x, 1)
				time.Sleep(time.Minute)
				for _, node := range c.order {
					if node != victim && !c.stores[node].present(d) {
						t.Errorf("%s died at chunk %d, and the blob is on %v", victim, at, c.holders(d))
					}
				}
			})
		}
	}
}

func TestSlowWriteEndsOnlyIfItStandsStill(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		noQuorum := errors.New("no quorum")
		s := c.open("a", func(cfg *Config) { cfg.Quorum = func(context.Context) error { return noQuorum } })
		pause := time.Second
		c.onGet = func(string, int64, []byte) error {
			time.Sleep(pause)
			return nil
		}
		put(t, Transient(t.Context()), s, 1)
		if c.gets["a"] != 10 {
			t.Errorf("%d chunks were sent for ten", c.gets["a"])
		}
		pause = s.cfg.StallTimeout - time.Second
		put(t, Patient(Transient(t.Context())), s, 2)
		began := time.Now()
		if _, _, err := s.Put(t.Context(), bytes.NewReader(content(3, 1000))); !errors.Is(err, noQuorum) || time.Since(began) > 2*hedgeAfter {
			t.Errorf("a write that stood still without a quorum ended after %v with %v", time.Since(began), err)
		}
		time.Sleep(pause)
	})
}

func TestPatientWriteOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		x := c.cacheOnly(nil)
		c.setDown(true, "a", "b", "c")
		time.AfterFunc(time.Minute, func() { c.setDown(false, "a", "b") })
		if d, _ := put(t, Patient(t.Context()), x, 1); len(c.holders(d)) != 3 {
			t.Errorf("the blob is on %v", c.holders(d))
		}
	})
}

func TestCopyResumesAfterAnError(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	var cut atomic.Bool
	c.onGet = func(_ string, offset int64, _ []byte) error {
		if offset == 500 && !cut.Swap(true) {
			return errors.New("cut")
		}
		return nil
	}
	d, _ := put(t, t.Context(), c.stores["a"], 1)
	mustRead(t, c.stores["b"], d, content(1, 1000))
	if c.gets["a"] != 11 {
		t.Errorf("%d chunks were sent for ten, of which one failed", c.gets["a"])
	}
}

func TestDamagedCopyDoesNotCount(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	c.onGet = func(_ string, _ int64, chunk []byte) error {
		chunk[0]++
		return nil
	}
	_, _, err := c.stores["a"].Put(t.Context(), bytes.NewReader(content(1, 300)))
	if n, _ := c.stores["b"].Len(); !errors.Is(err, ErrNotDurable) || !errors.Is(err, ErrMismatch) || n+c.staged("b") > 0 {
		t.Errorf("the owner has kept %d blobs: %v", n, err)
	}
}

func TestWritesWaitForABusyOwner(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a")
		var writers sync.WaitGroup
		var most atomic.Int64
		c.onGet = func(string, int64, []byte) error {
			slots := &c.stores["a"].receiving
			slots.mu.Lock()
			most.Store(max(most.Load(), int64(len(slots.writers))))
			slots.mu.Unlock()
			time.Sleep(time.Second)
			return nil
		}
		var stores []*Store
		for i := range 3 {
			stores = append(stores, c.cache(fmt.Sprint("x", i), nil))
		}
		for seed := range uint64(4 * receiveMax) {
			writers.Go(func() {
				if _, _, err := stores[seed%3].Put(t.Context(), bytes.NewReader(content(seed, 1000))); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if most.Load() != receiveMax {
			t.Errorf("%d copies arrived at once", most.Load())
		}
	})
}

func TestWritesLeaveASlowOwner(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		c.chunk = 1000
		var to atomic.Value
		c.onCopy = func(node, _ string) error { to.Store(node); return nil }
		c.onGet = func(string, int64, []byte) error {
			time.Sleep(map[any]time.Duration{"b": 10 * time.Millisecond, "c": 200 * time.Millisecond}[to.Load()])
			return nil
		}
		began := time.Now()
		for seed := range uint64(100) {
			if _, _, err := c.stores["a"].Put(Transient(t.Context()), bytes.NewReader(content(seed, 100_000))); err != nil {
				t.Fatal(err)
			}
			time.Sleep(200 * time.Millisecond) // a hop that was left ends
		}
		// The quick owner needs 120 s. The slow one may take 20 s for each write until the other is known.
		if took := time.Since(began); took > 500*time.Second {
			t.Errorf("the writes took %v", took)
		}
	})
}

func TestTransientBlobHasOnlyTheReplicasOfItsWrite(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		s := c.stores["a"]
		d, _ := put(t, Transient(t.Context()), s, 1)
		c.change(func() { c.named[d] = true })
		go s.Repair(t.Context())
		time.Sleep(time.Minute)
		holders := c.holders(d)
		if census, _ := s.LastCensus(); len(holders) != 2 || census.Short > 0 || census.Transient != 1 || census.Tolerance != 1 {
			t.Fatalf("it is on %v: %+v", holders, census)
		}
		c.setDown(true, holders[1])
		time.Sleep(time.Minute)
		if got := c.holders(d); len(got) != 3 {
			t.Errorf("after the loss of %s it is on %v", holders[1], got)
		}
		c.setDown(false, holders[1])
		object, _ := put(t, Transient(t.Context()), s, 2)
		c.reference(object) // as when an object has the same bytes
		time.Sleep(time.Minute)
		if got := c.holders(object); len(got) != 3 {
			t.Errorf("a blob with a lasting reference is on %v", got)
		}
	})
}

func TestTransientBlobSpansZones(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b", "c")
	c.members = map[string]Member{"a": {Zone: "east"}, "b": {Zone: "west"}, "c": {Zone: "east"}}
	x := c.cacheOnly(nil)
	for seed := range uint64(20) {
		if d, _ := put(t, Transient(t.Context()), x, seed); !c.stores["b"].present(d) {
			t.Errorf("it is on %v", c.holders(d))
		}
	}
}

func TestWriteLeavesAnOwnerThatFreezesHalfWay(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		var frozen atomic.Bool
		c.onGet = func(_ string, offset int64, _ []byte) error {
			time.Sleep(progressPeriod)
			if offset == 800 && !frozen.Swap(true) {
				<-t.Context().Done()
			}
			return nil
		}
		if _, took := put(t, Transient(t.Context()), c.stores["a"], 1); took > 20*progressPeriod+hedgeAfter*3/2 {
			t.Errorf("the write took %v", took)
		}
	})
}

func TestPatientWritesHoldUpNoOther(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b")
		c.setDown(true, "b")
		fail := func(ctx context.Context, seed uint64, within time.Duration) {
			began := time.Now()
			if _, _, err := c.stores["a"].Put(ctx, bytes.NewReader(content(seed, 10))); err == nil || time.Since(began) > within {
				t.Errorf("a write ended after %v with %v", time.Since(began), err)
			}
		}
		var patient sync.WaitGroup
		for seed := range uint64(smallTurns) {
			patient.Go(func() { fail(Patient(t.Context()), seed, 2*patientFor) })
		}
		synctest.Wait()
		fail(t.Context(), smallTurns, 2*yieldAfter)
		patient.Wait()
	})
}

func TestBusyOwnerKeepsItsAttempts(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b")
		answers := append(slices.Repeat([]error{ErrBusy}, attempts), errDown, nil)
		c.onCopy = func(string, string) error {
			err := answers[0]
			answers = answers[1:]
			return err
		}
		put(t, t.Context(), c.stores["a"], 1)
	})
}

func TestWriteGivesUpOnAnOwnerThatStaysBusy(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b")
		c.onCopy = func(string, string) error { return ErrBusy }
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, _, err := c.stores["a"].Put(ctx, bytes.NewReader(content(1, 1000)))
		if !errors.Is(err, ErrNotDurable) || ctx.Err() != nil {
			t.Errorf("the write ended with %v, and its context with %v", err, ctx.Err())
		}
	})
}

func TestPatientWriteLeavesAZoneWhoseOwnerFails(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a", "b", "c")
		c.members = map[string]Member{"a": {Zone: "east"}, "b": {Zone: "west"}, "c": {Zone: "east"}}
		tried := 0
		c.onCopy = func(to, _ string) error {
			if to != "b" {
				return nil
			}
			tried++
			return errors.New("read-only file system")
		}
		put(t, Patient(Transient(t.Context())), c.stores["a"], 1)
		if tried != attempts {
			t.Errorf("the write asked the broken owner %d times, although another was ready", tried)
		}
	})
}
