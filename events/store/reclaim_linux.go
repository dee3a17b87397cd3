package store

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/sparse"
)

// reclaimBatch is how many pages Reclaim examines while it holds the store's lock.
const reclaimBatch = 64

// Space syncs the store, and returns how much of its disk space holds data and how much Reclaim could free now.
func (st *Store) Space() (used, unused int64, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.halted != nil {
		return 0, 0, nil
	}
	if err := st.guard(st.sync); err != nil { // only a commit frees pages
		return 0, 0, err
	}
	if st.file.hasUsers() {
		return st.Size(), 0, nil
	}
	var info unix.Stat_t
	if err := unix.Stat(st.path, &info); err != nil {
		return 0, 0, err
	}
	return st.Size(), info.Blocks*512 - st.Size(), nil
}

// Reclaim returns the file's free pages to the file system by punching holes. Unlike
// compaction, that needs no disk space. Before each batch it calls proceed, without the store's
// lock. It stops early while a snapshot is open, because the snapshot may still read those pages.
func (st *Store) Reclaim(proceed func() bool) (err error) {
	for page := 0; page >= 0 && err == nil && proceed(); {
		st.mu.Lock()
		err = st.guard(func() error {
			page, err = st.reclaim(page)
			return err
		})
		st.mu.Unlock()
	}
	return err
}

// reclaim handles one batch of pages. It returns the next page, or -1 at the end. The open
// transaction does not interfere, because it frees and takes pages only when it commits.
func (st *Store) reclaim(from int) (next int, err error) {
	if st.halted != nil || st.file.hasUsers() {
		return -1, nil
	}
	// A read from before the last commit may still use the pages that it freed.
	st.reading.Lock()
	tx := st.pending.tx
	st.reading.Unlock()
	f, err := os.OpenFile(st.path, os.O_WRONLY, 0)
	if err != nil {
		return -1, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	fd := int(f.Fd())
	size := int64(st.file.pageSize)
	var start, end int64 // of the current run of free pages, which becomes one hole
	defer func() { err = errors.Join(err, sparse.Punch(f, start, end-start)) }()
	for range reclaimBatch {
		// Skip holes. On tmpfs, reading one through the memory map would fill it.
		offset, err := unix.Seek(fd, int64(from)*size, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return -1, nil
		} else if err != nil {
			return -1, err
		}
		page, err := tx.Page(int(offset / size))
		if page == nil {
			return -1, err
		}
		from = page.ID + 1
		if page.Type != "free" {
			continue
		}
		offset = int64(page.ID) * size
		if offset != end {
			if err := sparse.Punch(f, start, end-start); err != nil {
				return -1, err
			}
			start = offset
		}
		end = offset + size
	}
	return from, nil
}
