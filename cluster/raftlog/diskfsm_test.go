package raftlog

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// received creates the directory of a member that crashed between receiving a snapshot
// and installing it.
func received(t *testing.T, kind string, in, at Index) (Snapshots, *diskRecord) {
	t.Helper()
	dir := t.TempDir()
	fsm := &diskRecord{path: filepath.Join(dir, "state")}
	s, err := openSnapshots(dir, fsm, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("a")
	sink, err := s.Create(raft.SnapshotVersionMax, uint64(at), 1, raft.Configuration{}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	_, err = sink.Write(header(kind, in))
	if err == nil && kind == fullState {
		_, err = io.WriteString(sink, "seven")
	}
	if err := errors.Join(err, sink.Close()); err != nil {
		t.Fatal(err)
	}
	return s, fsm
}

func TestLostStateIsNotTakenForAnEmptyOne(t *testing.T) {
	t.Parallel()
	s, fsm := received(t, markedState, 9, 9)
	if err := NewDiskAdapter(fsm, nil).Resume(s, 0); !errors.Is(err, integrity.ErrDamaged) {
		t.Errorf("resumed without the state: %v", err)
	}
}

// A large snapshot is synced while it is written, which relies on Raft's file layout.
func TestSnapshotOfSeveralSyncsIsWhole(t *testing.T) {
	t.Parallel()
	s, err := openSnapshots(t.TempDir(), nil, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("a")
	sink, err := s.Create(raft.SnapshotVersionMax, 9, 1, raft.Configuration{}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	state := bytes.Repeat([]byte("state"), fsync.EveryBytes/2)
	_, err = io.Copy(sink, bytes.NewReader(state))
	if err := errors.Join(err, sink.Close()); err != nil {
		t.Fatal(err)
	}
	_, r, err := s.Open(sink.ID())
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil || !bytes.Equal(got, state) {
		t.Errorf("%d of %d bytes, or others: %v", len(got), len(state), err)
	}
}

func TestStateAheadOfItsLogIsRefused(t *testing.T) {
	t.Parallel()
	s, cfg := filledStore(t, true)
	check(t, os.RemoveAll(s.Snapshots.dir), os.Mkdir(s.Snapshots.dir, 0o700))
	fsm := &diskRecord{path: filepath.Join(cfg.Dir, "state")}
	fsm.applied = 10
	wantDamage(t, NewDiskAdapter(fsm, nil).Resume(s.Snapshots, 9), fsm.path)
}

func TestMarkerDecidesWhatACrashLeavesOfACopy(t *testing.T) {
	t.Parallel()
	for marked, want := range map[Index]string{5: "old", 12: "new"} {
		s, fsm := received(t, markedState, marked, 5)
		fsm.state, fsm.applied = "old", 5
		a := NewDiskAdapter(fsm, nil)
		_, err := a.Receive(5, bytes.NewReader(append(header(fullState, 12), "new"...)))
		check(t, err)
		if marked == 12 { // as when Raft shuts down before the install
			check(t, a.Discard(s))
		}
		check(t, NewDiskAdapter(fsm, nil).Resume(s, 5))
		if fsm.state != want || fsm.applied != marked || fsm.received != nil {
			t.Errorf("with a marker at %d: %+v", marked, fsm)
		}
	}
}
