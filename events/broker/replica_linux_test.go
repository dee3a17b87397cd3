package broker

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/test/testenv"
)

// diskMember is what a member of the events group keeps on disk. The test plays Raft's part.
type diskMember struct {
	replica
	log     *raftlog.Store
	adapter *raftlog.DiskAdapter
}

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func logConfig(dir string, st *store.Store) raftlog.Config {
	return raftlog.Config{Dir: dir, MarkFile: filepath.Join(dir, "mark"), Segmented: true, DiskFSM: replica{store: st}}
}

// newMemberDir returns the directory of a member whose only entry, at index, references a blob.
func newMemberDir(t *testing.T, index uint64, blob string) string {
	dir := t.TempDir()
	st, err := store.Open(filepath.Join(dir, stateFile))
	succeed(t, err)
	txn := &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "t", Key: "k", Blobs: []string{blob}}}}
	_, err = st.Apply([]store.Entry{{Index: index, Txns: []*eventspb.Txn{txn}}})
	succeed(t, err, raftlog.Adopt(logConfig(dir, st), raft.Server{ID: "a", Address: "a"}), st.Close())
	return dir
}

// startDiskMember opens a directory as a start of the group does.
func startDiskMember(t *testing.T, dir string) diskMember {
	st, err := store.Open(filepath.Join(dir, stateFile))
	succeed(t, err)
	log, err := raftlog.Open(logConfig(dir, st))
	succeed(t, err)
	t.Cleanup(func() { succeed(t, log.Close(), st.Close()) })
	m := diskMember{replica: replica{store: st}, log: log}
	m.adapter = raftlog.NewDiskAdapter(m.replica, nil)
	_, last := log.Bounds()
	succeed(t, m.adapter.Resume(log.Snapshots, last))
	return m
}

// installFrom receives and installs a copy of the leader's state.
func (m diskMember) installFrom(t *testing.T, leader diskMember) {
	sent, err := raftlog.OpenCopy(t.Context(), leader.replica)
	succeed(t, err)
	marker, err := m.adapter.Receive(sent.Index, sent)
	succeed(t, err, sent.Close())
	_, transport := raft.NewInmemTransport("a")
	sink, err := m.log.Snapshots.Create(raft.SnapshotVersionMax, uint64(sent.Index), 1, raft.Configuration{}, 1, transport)
	succeed(t, err)
	_, err = sink.Write(marker)
	succeed(t, err, sink.Close())
	_, stored, err := m.log.Snapshots.Open(sink.ID())
	succeed(t, err)
	succeed(t, m.adapter.Restore(stored), m.adapter.Discard(m.log.Snapshots))
}

func TestCopyThatIsKilledAtAnyStepLeavesTheOldStateOrTheNew(t *testing.T) {
	t.Parallel()
	const oldIndex, newIndex = 5, 12
	blobAt := map[uint64]string{oldIndex: strings.Repeat("a", 64), newIndex: strings.Repeat("b", 64)}
	leader := startDiskMember(t, newMemberDir(t, newIndex, blobAt[newIndex]))
	crashes := testenv.Crashes(t, newMemberDir(t, oldIndex, blobAt[oldIndex]), func(dir string) {
		startDiskMember(t, dir).installFrom(t, leader)
	})
	var indexes []uint64
	for step, dir := range crashes {
		m := startDiskMember(t, dir)
		snapshot, err := m.log.Snapshots.Newest()
		succeed(t, err)
		blobs, _, err := m.store.Blobs("", 10)
		succeed(t, err)
		if m.store.Applied() != snapshot.Index || !slices.Equal(blobs, []string{blobAt[snapshot.Index]}) {
			t.Errorf("step %d: the snapshot is at %d, and the store at %d with %v", step, snapshot.Index, m.store.Applied(), blobs)
		}
		if left, _ := filepath.Glob(m.Path() + ".*"); len(left) > 0 {
			t.Errorf("step %d: the start has left %v", step, left)
		}
		indexes = append(indexes, snapshot.Index)
	}
	t.Logf("the steps end at the indexes %v", indexes)
	if !slices.Equal(slices.Compact(indexes), []uint64{oldIndex, newIndex}) {
		t.Error("want the old state up to one step, and the new one from there on")
	}
}
