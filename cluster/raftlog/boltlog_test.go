package raftlog

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/test/testenv"
)

func TestCommitStaysCheapAfterBurst(t *testing.T) {
	t.Parallel()
	store, err := openFile(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	perCommit := func(from uint64) int64 {
		before := store.Stats()
		for i := range uint64(50) {
			if err := store.StoreLog(&raft.Log{Index: from + i, Data: make([]byte, 100)}); err != nil {
				t.Fatal(err)
			}
		}
		after := store.Stats()
		return (after.TxStats.GetPageAlloc() - before.TxStats.GetPageAlloc()) / 50
	}
	// Both bursts leave one large entry behind, as trailing logs do.
	burst(t, store, 2<<20)
	baseline := perCommit(1 << 30)
	if err := store.DeleteRange(1, 1<<31); err != nil {
		t.Fatal(err)
	}
	burst(t, store, testenv.Size(8<<20, 1<<30))
	if got := perCommit(1 << 40); got > 2*baseline {
		t.Errorf("a commit writes %d bytes after the burst, %d before", got, baseline)
	}
}

func TestLargeLogOpensFast(t *testing.T) {
	t.Parallel()
	dir, copied := t.TempDir(), t.TempDir()
	store, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, logFile), BoltOptions: boltfile.Options(), NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	burst(t, store, testenv.Size(12<<20, 1<<30))
	if err := store.Sync(); err != nil {
		t.Fatal(err)
	}
	// The copy was never closed, as after kill -9.
	if err := copyFile(filepath.Join(dir, logFile), filepath.Join(copied, logFile)); err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	if err := boltfile.Compact(filepath.Join(copied, logFile), int64(testenv.Size(4<<20, compactAbove))); err != nil {
		t.Fatal(err)
	}
	reopened, err := openFile(copied)
	if err != nil {
		t.Fatal(err)
	}
	defer reopened.Close()
	if took := time.Since(start); testenv.Soak() && took > 10*time.Second {
		t.Errorf("opened in %v", took)
	}
	info, err := os.Stat(filepath.Join(copied, logFile))
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > 2<<20 {
		t.Errorf("the file of one entry still has %d bytes", info.Size())
	}
	if last, err := reopened.LastIndex(); err != nil || last == 0 {
		t.Errorf("last entry %d, %v", last, err)
	}
}

// burst fills a log store with n bytes in batches and truncates it.
func burst(t *testing.T, s raft.LogStore, bytes int) {
	t.Helper()
	const size = 256 << 10
	next := uint64(1)
	for done := 0; done < bytes; done += size * 4 {
		var logs []*raft.Log
		for range 4 {
			logs = append(logs, &raft.Log{Index: next, Data: make([]byte, size)})
			next++
		}
		if err := s.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.DeleteRange(1, next-2); err != nil {
		t.Fatal(err)
	}
}
