package boltfile

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// fill writes n values of a kibibyte and keeps every keep-th.
func fill(t *testing.T, path string, n, keep int) {
	t.Helper()
	db, err := Open(path, Options, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	db.NoSync = true
	for _, write := range []bool{true, false} {
		err = db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte("b"))
			for i := 0; i < n && err == nil; i++ {
				if key := fmt.Appendf(nil, "%06d", i); write {
					err = b.Put(key, make([]byte, 1024))
				} else if i%keep != 0 {
					err = b.Delete(key)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

func count(t *testing.T, db *bbolt.DB) (n int) {
	t.Helper()
	err := db.View(func(tx *bbolt.Tx) error {
		n = tx.Bucket([]byte("b")).Stats().KeyN
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestOpenCompactsMostlyEmptyFile(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name  string
		keep  int
		above int64
		kept  int
		less  bool
	}{
		{"mostly empty", 100, 1 << 20, 50, true},
		{"mostly full", 1, 1 << 20, 5000, false},
		{"small", 100, 1 << 30, 50, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "db")
			fill(t, path, 5000, tc.keep)
			before, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			// A partial compaction from an earlier run must not interfere.
			if err := os.WriteFile(path+".compact", []byte("half"), 0o600); err != nil {
				t.Fatal(err)
			}
			db, err := Open(path, Options, tc.above)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			after, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if less := after.Size() < before.Size()/2; less != tc.less {
				t.Errorf("from %d to %d bytes", before.Size(), after.Size())
			}
			if n := count(t, db); n != tc.kept {
				t.Errorf("%d values, want %d", n, tc.kept)
			}
		})
	}
}

func TestCompactLeavesAbsentFilesAbsent(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	if err := Compact(path, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("it was made: %v", err)
	}
}
