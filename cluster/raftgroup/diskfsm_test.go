package raftgroup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/test/testenv"
)

var errNoSpace = fmt.Errorf("write: %w", syscall.ENOSPC)

// diskRecord is a record whose state is in a file after each Apply.
type diskRecord struct {
	*record
	path  string
	size  *atomic.Int64
	stall atomic.Pointer[chan struct{}] // a copy stops halfway until it is closed

	mu       sync.Mutex
	fail     error // returned by Apply
	applied  int   // entries since the start
	restored int
}

func (d *diskRecord) Path() string { return d.path }

func (d *diskRecord) Verify(context.Context) error { return nil }

// openDiskRecord loads a diskRecord from its file.
func openDiskRecord(t testing.TB, r *record, path string) *diskRecord {
	t.Helper()
	d := &diskRecord{record: r, path: path, size: new(atomic.Int64)}
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return d
	}
	if err == nil {
		err = json.Unmarshal(b, &r.state)
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *diskRecord) save(s recordState) error {
	b, err := json.Marshal(s)
	return errors.Join(err, os.WriteFile(d.path+".new", b, 0o600), os.Rename(d.path+".new", d.path))
}

func (d *diskRecord) Applied() Index { return d.record.read().Index }

func (d *diskRecord) Sync() error { return d.save(d.record.read()) }

func (d *diskRecord) Apply(entries []raftlog.Entry) ([]any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fail != nil {
		return nil, d.fail
	}
	results := make([]any, len(entries))
	for i, e := range entries {
		results[i] = d.record.Apply(e.Index, e.Data)
	}
	d.applied += len(entries)
	return results, nil
}

func (d *diskRecord) Size() int64 { return d.size.Load() }

func (d *diskRecord) Copy(context.Context) (raftlog.Copy, error) {
	s := d.record.read()
	b, err := json.Marshal(s)
	return diskCopy{s.Index, bytes.NewReader(b), d.stall.Load()}, err
}

func (d *diskRecord) Receive(_ Index, r io.Reader) error {
	return errors.Join(d.Discard(), fsync.WriteLarge(d.path+".received", r))
}

func (d *diskRecord) Discard() error { return os.RemoveAll(d.path + ".received") }

func (d *diskRecord) Install(index Index) error {
	b, err := os.ReadFile(d.path + ".received")
	if err != nil {
		return err
	}
	if err := d.record.Restore(index, bytes.NewReader(b)); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.restored++
	return d.save(d.record.read())
}

func (d *diskRecord) refuse(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail = err
}

func (d *diskRecord) counts() (applied, restored int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.applied, d.restored
}

type diskCopy struct {
	index Index
	*bytes.Reader
	stall *chan struct{}
}

func (c diskCopy) WriteTo(w io.Writer) (int64, error) {
	if c.stall != nil {
		<-*c.stall
	}
	return c.Reader.WriteTo(w)
}

func (c diskCopy) Index() Index { return c.index }
func (c diskCopy) Size() int64  { return int64(c.Len()) }
func (c diskCopy) Close() error { return nil }

// disks tracks each node's current diskRecord.
type disks struct {
	mu   sync.Mutex
	by   map[NodeID]*diskRecord
	size atomic.Int64 // that all claim to have
}

func (d *disks) of(nd *node) *diskRecord {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.by[nd.id]
}

// newDiskVoters creates voters with on-disk state and frequent log compaction.
func newDiskVoters(t *testing.T, n int) (*testCluster, *disks) {
	t.Helper()
	d := &disks{by: map[NodeID]*diskRecord{}}
	return newVoters(t, n, d.tune(t)), d
}

// tune configures a node to keep its state on disk.
func (d *disks) tune(t *testing.T) func(*Config) {
	return func(c *Config) {
		r := openDiskRecord(t, c.FSM.(*record), filepath.Join(filepath.Dir(c.Dir), "state"))
		r.size = &d.size
		c.FSM, c.DiskFSM = nil, r
		c.Limits.SnapshotEntries, c.Limits.TrailingEntries = 50, 10
		d.mu.Lock()
		defer d.mu.Unlock()
		d.by[c.ID] = r
	}
}

// load proposes continuously. The returned function stops it and returns the count.
func (c *testCluster) load() (stop func() int) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	n := 0
	wg.Go(func() {
		for ; ctx.Err() == nil && n < 20_000; n++ {
			c.propose(fmt.Sprintf("load=%d", n))
		}
	})
	return func() int {
		cancel()
		wg.Wait()
		return n
	}
}

func TestRestartSkipsAppliedEntries(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, states := newDiskVoters(t, 1)
		nd := w.nodes[0]
		for i := range 30 {
			if i == 20 {
				if err := states.of(nd).Sync(); err != nil {
					t.Fatal(err)
				}
			}
			w.propose(fmt.Sprintf("a=%d", i))
		}
		before := nd.fsm.read()
		nd.kill()
		nd.start()
		w.propose("a=last")
		if after := nd.fsm.read(); after.Count != before.Count+1 {
			t.Errorf("the state has %d entries, before the last it had %d", after.Count, before.Count)
		}
		if applied, restored := states.of(nd).counts(); applied != 10+1 || restored != 0 {
			t.Errorf("applied %d entries again, restored %d times", applied-1, restored)
		}
		if len(nd.fsm.errs) > 0 {
			t.Error(nd.fsm.errs)
		}
	})
}

func TestSegmentedLogSurvivesRestarts(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		d := &disks{by: map[NodeID]*diskRecord{}}
		w := newVoters(t, 3, func(c *Config) {
			d.tune(t)(c)
			onDisk(c)
			c.SegmentedLog = true
		})
		w.propose("before=restarts")
		for _, nd := range w.nodes {
			nd.kill()
			nd.start()
			w.propose("since=" + string(nd.id))
		}
		w.agree(w.nodes...)
		for _, nd := range w.nodes {
			if len(nd.fsm.errs) > 0 {
				t.Error(nd.fsm.errs)
			}
		}
	})
}

func TestFarBehindMemberGetsTheStateUnderLoad(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, states := newDiskVoters(t, 3)
		late := w.others(w.leader())[0]
		late.kill()
		stop := w.load()
		testenv.Eventually(t, "a log that was cut", func() error {
			first, err := w.leader().group.store.FirstIndex()
			if err == nil && Index(first) <= late.fsm.read().Index+1 {
				err = fmt.Errorf("the log begins at %d", first)
			}
			return err
		})
		late.start()
		testenv.Eventually(t, "the state", func() error {
			if _, restored := states.of(late).counts(); restored == 0 {
				return errors.New("nothing was restored")
			}
			return nil
		})
		if stop() == 0 {
			t.Error("there was no load")
		}
		w.agree(w.nodes...)
		testenv.Eventually(t, "a marker instead of the state", func() error {
			meta, err := late.group.snapshots.Newest()
			if err == nil && meta.Size != raftlog.HeaderSize {
				err = fmt.Errorf("the state is kept twice: a snapshot of %d bytes", meta.Size)
			}
			return err
		})
		// The installed state survives a restart.
		late.kill()
		late.start()
		w.propose("a=1")
		w.agree(w.nodes...)
		if len(late.fsm.errs) > 0 {
			t.Error(late.fsm.errs)
		}
	})
}

func TestMemberWhoseStateFailsHandsOver(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, states := newDiskVoters(t, 3)
		w.propose("a=1")
		old := w.leader()
		states.of(old).refuse(errors.New("a disk of the old sort"))
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, _, err := old.group.Propose(ctx, []byte("a=2")); !errors.Is(err, errdefs.ErrOutcomeUnknown) || !errors.Is(err, raftlog.ErrHalted) {
			t.Errorf("proposal: %v", err)
		}
		if err := old.group.Halted(); !errors.Is(err, raftlog.ErrHalted) {
			t.Errorf("halted: %v", err)
		}
		if err := old.group.Compact(ctx); err == nil {
			t.Error("a halted member cut its log")
		}
		testenv.Eventually(t, "another leader", func() error {
			for _, nd := range w.others(old) {
				if nd.group.IsLeader() {
					return nil
				}
			}
			return errors.New("no other leader")
		})
		w.propose("a=3")
		w.agree(w.others(old)...)
		// Once the disk works again, it resumes where it stopped.
		old.kill()
		old.start()
		w.agree(w.nodes...)
	})
}

func TestStateWaitsForRoom(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w, states := newDiskVoters(t, 1)
		w.propose("a=1")
		nd := w.nodes[0]
		states.of(nd).refuse(errNoSpace)
		response := make(chan error, 1)
		go func() { // exits when the proposal returns
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			_, _, err := nd.group.Propose(ctx, []byte("a=2"))
			response <- err
		}()
		testenv.Eventually(t, "the entry on its way", func() error {
			if Index(nd.group.raft.CommitIndex()) <= nd.group.Applied() {
				return errors.New("nothing waits")
			}
			return nil
		})
		states.of(nd).refuse(nil)
		if err := <-response; err != nil || nd.fsm.get("a") != "2" {
			t.Errorf("after there was room: %v, a=%s", err, nd.fsm.get("a"))
		}
	})
}

func TestStateOnDiskMovesToANewGroup(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		old, _ := newDiskVoters(t, 1)
		for i := range 80 {
			old.propose(fmt.Sprintf("a=%d", i))
		}
		index, r, err := old.nodes[0].group.OpenSnapshot(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		backup, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		tune := (&disks{by: map[NodeID]*diskRecord{}}).tune(t)
		w := newVoters(t, 1, func(c *Config) {
			tune(c)
			onDisk(c)
		})
		first := w.nodes[0]
		first.kill()
		cfg := first.group.cfg
		check(t, cfg.DiskFSM.Receive(index, bytes.NewReader(backup[raftlog.HeaderSize:])), cfg.DiskFSM.Install(index), Adopt(cfg), Adopt(cfg))
		first.start()
		for range 2 {
			nd := w.add()
			nd.start()
			check(t, w.leader().group.AddStandby(t.Context(), Server{ID: nd.id, Addr: nd.addr}))
		}
		if got := w.propose("b=1"); got <= index {
			t.Errorf("the new group goes on at %d, the state ends at %d", got, index)
		}
		w.agree(w.nodes...)
		if got := w.nodes[2].fsm.get("a"); got != "79" {
			t.Errorf("a is %q", got)
		}
	})
}

func TestRecoverKeepsTheStateOnDisk(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 1, func(c *Config) {
			onDisk(c)
			c.DiskFSM = openDiskRecord(t, c.FSM.(*record), filepath.Join(filepath.Dir(c.Dir), "state"))
			c.FSM = nil
		})
		nd := w.nodes[0]
		for i := range 10 {
			w.propose(fmt.Sprintf("a=%d", i))
		}
		if err := nd.group.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.propose("a=last")
		before := nd.fsm.read()
		nd.kill()
		report, err := Recover(t.Context(), RecoverConfig{
			Dir: nd.dir, ID: nd.id, Advertise: nd.addr, Voters: []Server{{ID: nd.id, Addr: nd.addr}},
			DiskFSM: openDiskRecord(t, newRecord(), filepath.Join(filepath.Dir(nd.dir), "state")),
			Backup:  filepath.Join(t.TempDir(), "backup"),
		})
		if err != nil || !report.Done {
			t.Fatalf("recover: %+v, %v", report, err)
		}
		nd.start()
		w.leader()
		if after := nd.fsm.read(); after.Hash != before.Hash {
			t.Errorf("%d entries became %d", before.Count, after.Count)
		}
		w.propose("alive=1")
	})
}
