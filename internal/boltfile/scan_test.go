package boltfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// orderedFile counts the bytes that are read out of order, or again.
type orderedFile struct {
	source
	next, again int64
}

func (f *orderedFile) ReadAt(p []byte, at int64) (int, error) {
	if at == f.next {
		f.next += int64(len(p))
	} else {
		f.again += int64(len(p))
	}
	return f.source.ReadAt(p, at)
}

func TestScanReadsTheFileOnceAndSumsOnlyLiveValues(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	fill(t, path, 6000, 3)
	v, err := NewVerifier(path, 0)
	check(t, err)
	defer v.Close()
	file := &orderedFile{source: v.file}
	v.file = file
	ones := Checksums{Buckets: []string{"a", "b"}, Check: func(bucket int, _, _ []byte) (uint64, bool) { return 1, bucket == 1 }}
	sum, err := v.Scan(t.Context(), ones, func(_, _, _ []byte) error { return io.ErrNoProgress })
	if root := int64(v.pageSize); err != nil || sum != 2000 || file.again != root {
		t.Errorf("found %d values, and read %d bytes again: %v", sum, file.again, err)
	}
}

// Preparing twice is what a crash before the first commit does.
func TestPreparedFileHasTheFreePagesThatBboltFinds(t *testing.T) {
	t.Parallel()
	for _, keep := range []int{1, 3} {
		path := filepath.Join(t.TempDir(), "db")
		fill(t, path, 6000, keep)
		walk := func(v *Verifier) error { return v.Walk(nil) }
		check(t, Prepare(path, walk), Prepare(path, walk))
		v, err := NewVerifier(path, 0)
		check(t, err, v.Close())
		if u64(v.meta[pageHeader+32:]) == noFreelist {
			t.Error("no list was stored")
		}
		db, err := Open(path, Options, 1<<30)
		check(t, err)
		for range 2 { // the first commit drops the list
			check(t, db.Update(func(tx *bbolt.Tx) (all error) {
				for err := range tx.Check() {
					all = errors.Join(all, err)
				}
				return all
			}))
		}
		check(t, db.Close(), os.Remove(path))
	}
}
