package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/testca"
	"github.com/covey-dev/covey/test/testenv"
)

// These tests inject faults. COVEY_SOAK=1 runs them with larger counts.

func TestOnlyBootstrapCreatesAGroup(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		for range testenv.Size(1, 100) {
			func() {
				w := &testCluster{t: t, ca: testca.New(t), cut: map[[2]string]bool{}, conns: map[*link]struct{}{}}
				defer w.close()
				for range 5 {
					w.add().start()
				}
				for _, nd := range w.nodes {
					if id, _ := nd.group.Leader(); id != "" || nd.group.Term() != 0 {
						t.Errorf("%s found a group by itself, led by %s", nd.id, id)
					}
				}
				if err := w.nodes[0].group.Bootstrap(); err != nil {
					t.Fatal(err)
				}
				if err := w.nodes[0].group.Bootstrap(); !errors.Is(err, ErrBootstrapped) {
					t.Errorf("second bootstrap: %v", err)
				}
				testenv.Eventually(t, "one group of five", func() error {
					for _, nd := range w.nodes {
						if id, _ := nd.group.Leader(); id == "" {
							return fmt.Errorf("%s knows no leader", nd.id)
						}
					}
					return nil
				})
			}()
		}
	})
}

func TestRebootOfAllNodes(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, onDisk)
		for i := range testenv.Size(2, 50) {
			w.propose(fmt.Sprintf("boot=%d", i))
			for _, nd := range w.nodes {
				nd.kill()
			}
			start := time.Now()
			for _, nd := range w.nodes {
				nd.start()
			}
			w.propose("whole=1")
			w.agree(w.nodes...)
			if took := time.Since(start); testenv.Soak() && took > 30*time.Second {
				t.Errorf("reboot %d: whole only after %v", i, took)
			}
			if got := w.nodes[0].fsm.get("boot"); got != strconv.Itoa(i) {
				t.Fatalf("reboot %d: boot=%q", i, got)
			}
		}
	})
}

func TestStaleLeaderServesNoReads(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, nil)
		for range testenv.Size(1, 20) {
			history := contend(t, w, func() {
				old := w.leader()
				w.isolate(old)
				w.propose("x=cut")
				w.heal()
			})
			if !porcupine.CheckOperations(registerModel, history) {
				t.Fatalf("a history of %d operations is not linearizable", len(history))
			}
		}
	})
}

// registerModel is one register; an operation whose outcome is unknown has an
// output of nil and may have happened at any later time.
var registerModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		if in := input.(string); in != "" {
			return true, in
		}
		return output.(string) == state.(string), state
	},
}

// contend reads and writes register x through any self-declared leader while disturb
// runs, and returns the history.
func contend(t *testing.T, w *testCluster, disturb func()) []porcupine.Operation {
	t.Helper()
	var (
		mu      sync.Mutex
		history []porcupine.Operation
		wg      sync.WaitGroup
		stop    = make(chan struct{})
		begin   = time.Now()
		unknown = int64(1 << 62)
	)
	now := func() int64 { return time.Since(begin).Nanoseconds() }
	// Every history starts from a known value.
	history = append(history, porcupine.Operation{Input: "first", Call: now(), Return: now() + 1})
	w.propose("x=first")
	history[0].Return = now()

	client := func(id int, nd *node) {
		for n := 0; ; n++ {
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
			ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
			op := porcupine.Operation{ClientId: id, Call: now()}
			if n%3 == 0 {
				value := fmt.Sprintf("%d-%d", id, n)
				op.Input = value
				_, _, err := nd.group.Propose(ctx, []byte("x="+value))
				op.Return = now()
				if errors.Is(err, errdefs.ErrOutcomeUnknown) {
					// This operation never returns, so the next one needs a new client
					// ID.
					op.Return, err = unknown, nil
					id += 100
				}
				if err == nil {
					mu.Lock()
					history = append(history, op)
					mu.Unlock()
				}
			} else if _, err := nd.group.ReadIndex(ctx); err == nil {
				op.Input, op.Output = "", nd.fsm.get("x")
				op.Return = now()
				mu.Lock()
				history = append(history, op)
				mu.Unlock()
			}
			cancel()
		}
	}
	for i, nd := range w.nodes {
		wg.Go(func() { client(i+1, nd) })
	}
	// The write made by disturb happened at an unknown time.
	call := now()
	disturb()
	history0 := porcupine.Operation{ClientId: 50, Input: "cut", Call: call, Return: now()}
	close(stop)
	wg.Wait()
	return append(history, history0)
}

func TestLeaderWithHangingDiskIsReplaced(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newFaults()
		w := newVoters(t, 3, func(c *Config) {
			f.tune(c)
			c.Disk.StallMax = time.Second
		})
		w.propose("a=1")
		old := w.leader()
		release := f.of(old).hang()
		defer release()
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		proposed := make(chan error, 1)
		go func() {
			_, _, err := old.group.Propose(ctx, []byte("b=1"))
			proposed <- err
		}()
		select {
		case err := <-old.exits:
			t.Log(err)
		case <-time.After(time.Minute):
			t.Fatal("the leader lives on")
		}
		// The process would have exited, so clients stop using it.
		w.isolate(old)
		all := w.nodes
		w.nodes = w.others(old)
		w.propose("c=1")
		w.nodes = all
		if took := time.Since(start); testenv.Soak() && took > 15*time.Second {
			t.Errorf("a new leader only after %v", took)
		}
		release()
		if err := <-proposed; !errors.Is(err, errdefs.ErrOutcomeUnknown) {
			t.Errorf("the hanging proposal: %v", err)
		}
		w.heal()
		w.agree(w.nodes...)
	})
}

func TestFullDisksRecoverWithoutRestart(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newFaults()
		w := newVoters(t, 3, f.tune)
		w.propose("a=1")
		for _, nd := range w.nodes {
			f.of(nd).setFull(true)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if _, _, err := w.leader().group.Propose(ctx, []byte("b=1")); err == nil {
			t.Error("a full disk accepted an entry")
		}
		for _, nd := range w.nodes {
			f.of(nd).setFull(false)
		}
		w.propose("c=1")
		w.agree(w.nodes...)
		for _, nd := range w.nodes {
			select {
			case err := <-nd.exits:
				t.Errorf("%s ended: %v", nd.id, err)
			default:
			}
		}
	})
}

func TestLowDiskRefusesClientsOnly(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(10 << 20)
		w := newTestCluster(t, 1, func(c *Config) {
			c.Disk.Low = 100 << 20
			c.Disk.Free = func(string) (int64, error) { return free.Load(), nil }
		})
		g := w.nodes[0].group
		propose := func() error { _, _, err := g.Propose(t.Context(), []byte("a=1")); return err }
		testenv.Eventually(t, "refusal", func() error {
			if err := propose(); !errors.Is(err, errdefs.ErrDiskFull) {
				return fmt.Errorf("error %w", err)
			}
			return nil
		})
		if _, _, err := g.ProposeSystem(t.Context(), []byte("b=1")); err != nil {
			t.Errorf("the cluster's own write: %v", err)
		}
		free.Store(1 << 30)
		testenv.Eventually(t, "acceptance", propose)
	})
}

func TestFollowerFarBehindCatchesUpUnderLoad(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		const trailing = 20
		w := newVoters(t, 3, func(c *Config) {
			c.Limits.SnapshotEntries, c.Limits.TrailingEntries = trailing, trailing
		})
		behind := w.others(w.leader())[0]
		for range testenv.Size(1, 5) {
			behind.kill()
			for i := range 10 * trailing {
				w.propose(fmt.Sprintf("k%d=1", i%7))
			}
			if err := w.leader().group.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
			behind.start()
			stop, load := make(chan struct{}), sync.WaitGroup{}
			load.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
						w.propose("load=1")
					}
				}
			})
			testenv.Eventually(t, "the follower to catch up", func() error {
				if a, b := behind.group.Applied(), w.leader().group.Applied(); a+5 < b {
					return fmt.Errorf("applied %d of %d", a, b)
				}
				return nil
			})
			close(stop)
			load.Wait()
		}
		w.agree(w.nodes...)
		if meta, _ := behind.group.snapshots.Newest(); meta == nil {
			t.Error("no snapshot was installed")
		}
	})
}

func TestLogIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 1, func(c *Config) {
			onDisk(c)
			c.Limits.SnapshotBytes, c.Limits.TrailingBytes = 200<<10, 50<<10
		})
		g := w.nodes[0].group
		for range 30 {
			if _, _, err := g.Propose(t.Context(), make([]byte, 20<<10)); err != nil {
				t.Fatal(err)
			}
		}
		testenv.Eventually(t, "compaction", func() error {
			first, err := g.store.FirstIndex()
			if last := g.raft.LastIndex(); err != nil || last-first > 14 {
				return fmt.Errorf("entries %d to %d are kept, %w", first, last, err)
			}
			return nil
		})
	})
}

func TestUnreadableSnapshotIsRefused(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newTestCluster(t, 1, onDisk)
		nd := w.nodes[0]
		w.propose("a=1")
		if err := nd.group.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		nd.kill()
		files, err := filepath.Glob(filepath.Join(nd.dir, "snapshots", "*", "state.bin"))
		if err != nil || len(files) != 1 {
			t.Fatalf("snapshots %v, %v", files, err)
		}
		b, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		if err := os.WriteFile(files[0], b, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := nd.tryStart(); !errors.Is(err, integrity.ErrDamaged) {
			t.Errorf("opened with a damaged snapshot: %v", err)
		}
		if err := os.RemoveAll(filepath.Join(nd.dir, "snapshots")); err != nil {
			t.Fatal(err)
		}
		if err := nd.tryStart(); !errors.Is(err, integrity.ErrDamaged) {
			t.Errorf("opened without its snapshot: %v", err)
		}
	})
}

func TestLargeStateIsInstalledWhileClientsRetry(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		from := newTestCluster(t, 1, nil)
		from.propose("kept=yes")
		from.nodes[0].fsm.mu.Lock()
		from.nodes[0].fsm.ballast = int64(testenv.Size(4<<20, 1<<30))
		from.nodes[0].fsm.mu.Unlock()
		source := from.nodes[0].group
		if err := source.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		meta, err := source.snapshots.Newest()
		if err != nil {
			t.Fatal(err)
		}

		w := newVoters(t, 3, func(c *Config) { c.Timings = DefaultTimings() })
		w.propose("gone=1")
		stop, clients := make(chan struct{}), sync.WaitGroup{}
		for i := range 4 {
			clients.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
						w.propose(fmt.Sprintf("client%d=1", i))
					}
				}
			})
		}
		// A busy machine may lose leadership partway, so retry as an operator would.
		testenv.Within(t, 10*time.Minute, "installation", func() error {
			_, backup, err := source.OpenSnapshot(t.Context(), false)
			if err != nil {
				return err
			}
			defer backup.Close()
			err = w.leader().group.Install(t.Context(), 0, meta.Size, backup)
			if err != nil && !errors.Is(err, errdefs.ErrOutcomeUnknown) && !errors.Is(err, ErrNotLeader) {
				t.Error(err)
			}
			return err
		})
		close(stop)
		clients.Wait()
		w.propose("after=1")
		w.agree(w.nodes...)
		for _, nd := range w.nodes {
			if nd.fsm.get("kept") != "yes" || nd.fsm.get("gone") != "" || nd.fsm.get("after") != "1" {
				t.Errorf("%s has %v", nd.id, nd.fsm.read().Values)
			}
		}
		// A restart finds the state and the hole in the log before it.
		w.nodes[2].kill()
		w.nodes[2].start()
		w.agree(w.nodes...)
	})
}

func TestRecoverWithOneOfThreeDisks(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, onDisk)
		for i := range 10 {
			w.propose(fmt.Sprintf("k%d=v", i))
		}
		if err := w.nodes[0].group.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.propose("last=1")
		w.agree(w.nodes...)
		for _, nd := range w.nodes {
			nd.kill()
		}
		left := w.nodes[0]
		cfg := RecoverConfig{
			Dir: left.dir, ID: left.id, Advertise: left.addr, FSM: newRecord(),
			Voters: []Server{{ID: left.id, Addr: left.addr}},
			Backup: filepath.Join(t.TempDir(), "backup"), DryRun: true,
		}
		plan, err := Recover(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if plan.Done || plan.Replayed < 1 || len(plan.Old) != 3 || len(plan.New) != 1 || plan.Snapshot == 0 || plan.Last <= plan.Snapshot {
			t.Errorf("dry run: %+v", plan)
		}
		if _, err := os.Stat(cfg.Backup); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a dry run made a backup: %v", err)
		}
		cfg.DryRun = false
		done, err := Recover(t.Context(), cfg)
		if err != nil || !done.Done {
			t.Fatalf("recover: %+v, %v", done, err)
		}
		if !raftlog.HasState(cfg.Backup) {
			t.Error("the backup holds no group")
		}
		if _, err := Recover(t.Context(), cfg); !errors.Is(err, os.ErrExist) {
			t.Errorf("the backup was overwritten: %v", err)
		}
		for _, nd := range w.nodes[1:] {
			w.forget(nd.id)
		}
		w.nodes = w.nodes[:1]
		left.start()
		w.propose("alive=1")
		for _, key := range []string{"k9", "last", "alive"} {
			if left.fsm.get(key) == "" {
				t.Errorf("%s is lost", key)
			}
		}
	})
}

func TestRecoverRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	me := Server{ID: "a", Addr: "127.0.0.1:1"}
	for name, cfg := range map[string]RecoverConfig{
		"nothing":            {},
		"not among voters":   {Dir: "x", ID: "b", DryRun: true, Voters: []Server{me}},
		"even voters":        {Dir: "x", ID: "a", DryRun: true, Voters: []Server{me, {ID: "b", Addr: "y"}}},
		"without backup":     {Dir: "x", ID: "a", FSM: newRecord(), Voters: []Server{me}},
		"voter without addr": {Dir: "x", ID: "a", DryRun: true, Voters: []Server{{ID: "a"}}},
		"no group there":     {Dir: t.TempDir(), ID: "a", DryRun: true, Voters: []Server{me}},
	} {
		if _, err := Recover(t.Context(), cfg); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestDeadVotersAreReplacedOneByOne(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		nodes := testenv.Size(4, 7)
		w := newTestCluster(t, nodes, nil)
		voters := votersWanted(nodes)
		w.settle(voters, min(standbysMax, nodes-voters))
		originals := slices.Clone(w.nodes)
		for i, old := range originals {
			w.propose(fmt.Sprintf("round=%d", i))
			fresh := w.add()
			fresh.start()
			old.kill()
			w.propose(fmt.Sprintf("killed=%d", i))
			w.forget(old.id)
			w.nodes = slices.DeleteFunc(w.nodes, func(nd *node) bool { return nd == old })
			w.settle(voters, min(standbysMax, nodes-voters))
		}
		w.propose("end=1")
		members := w.leader().group.Members()
		for _, old := range originals {
			if slices.ContainsFunc(members, func(m Member) bool { return m.ID == old.id }) {
				t.Errorf("%s is still a member", old.id)
			}
		}
		if got := w.leader().fsm.get("round"); got != strconv.Itoa(len(originals)-1) {
			t.Errorf("round=%q", got)
		}
	})
}

// settle waits until each role has the given number of members.
func (c *testCluster) settle(voters, standbys int) {
	c.t.Helper()
	testenv.Eventually(c.t, "the roles to settle", func() error {
		members := c.leader().group.Members()
		v, s := 0, 0
		for _, m := range members {
			alive := slices.ContainsFunc(c.nodes, func(nd *node) bool { return nd.id == m.ID })
			if m.Role == Voter && alive {
				v++
			} else if alive {
				s++
			}
		}
		if v != voters || s != standbys || v+s != len(members) {
			return fmt.Errorf("members %v", members)
		}
		// The leader lists a change before it is committed.
		for _, nd := range c.nodes {
			isMember := slices.ContainsFunc(members, func(m Member) bool { return m.ID == nd.id })
			if seen := nd.group.Members(); isMember && !slices.Equal(seen, members) {
				return fmt.Errorf("%s lists %v, the leader %v", nd.id, seen, members)
			}
		}
		return nil
	})
}

func TestLeadershipFlaps(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var runs, running atomic.Int32
		w := newVoters(t, 3, nil)
		for _, nd := range w.nodes {
			nd.group.LeaderWork(func(ctx context.Context) {
				runs.Add(1)
				running.Add(1)
				defer running.Add(-1)
				<-ctx.Done()
			})
		}
		want := testenv.Size(4, 200)
		for range want {
			from := w.leader()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			err := from.group.TransferLeadership(ctx, "")
			cancel()
			if err != nil {
				t.Logf("transfer: %v", err) // raft may give up; the next round tries again
			}
		}
		w.propose("a=1")
		testenv.Eventually(t, "one work for one leader", func() error {
			if n, total := running.Load(), runs.Load(); n != 1 || int(total) < want/2 {
				return fmt.Errorf("%d running, %d were run", n, total)
			}
			return nil
		})
	})
}

func TestOverloadIsRefusedAndCostsNoLeader(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, func(c *Config) {
			c.Limits.Proposals = 16
			c.Timings = DefaultTimings()
		})
		w.propose("a=1")
		leader := w.leader()
		term := leader.group.Term()
		var ok, refused atomic.Int64
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(testenv.Size(3, 600))*time.Second) // several election timeouts
		defer cancel()
		var wg sync.WaitGroup
		for range 48 { // three times the limit
			wg.Go(func() {
				for ctx.Err() == nil {
					_, _, err := leader.group.Propose(t.Context(), []byte("b=1"))
					switch {
					case err == nil:
						ok.Add(1)
					case errors.Is(err, errdefs.ErrOverloaded):
						refused.Add(1)
						time.Sleep(time.Millisecond)
					default:
						t.Error(err)
						return
					}
				}
			})
		}
		var system error
		for ctx.Err() == nil && system == nil {
			// System proposals succeed despite the overload.
			_, _, system = leader.group.ProposeSystem(t.Context(), []byte("c=1"))
		}
		wg.Wait()
		if system != nil {
			t.Errorf("the cluster's own write: %v", system)
		}
		if ok.Load() == 0 || refused.Load() == 0 {
			t.Errorf("%d accepted, %d refused", ok.Load(), refused.Load())
		}
		if now := w.leader().group.Term(); now != term {
			t.Errorf("term %d became %d", term, now)
		}
		if n := len(leader.group.proposals); n != 0 {
			t.Errorf("%d places are still taken", n)
		}
		w.agree(w.nodes...)
	})
}
