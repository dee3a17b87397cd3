package store

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// reclaimBatch is how many pages Reclaim examines while it holds the store's lock.
	reclaimBatch = 256
	// minReclaim is the least unused space that is worth a scan.
	minReclaim = 1 << 20
)

// Reclaim returns the file's free pages to the file system by punching holes. Unlike
// compaction, that needs no disk space. It stops early while a snapshot is open, because
// the snapshot may still read those pages.
func (st *Store) Reclaim(ctx context.Context) (err error) {
	for page := 0; page >= 0 && err == nil && ctx.Err() == nil; {
		st.mu.Lock()
		err = st.guard(func() error {
			page, err = st.reclaim(page)
			return err
		})
		st.mu.Unlock()
	}
	return err
}

// reclaim handles one batch of pages. It returns the next page, or -1 at the end.
func (st *Store) reclaim(from int) (next int, err error) {
	if st.halted != nil || st.file.Stats().OpenTxN > 0 {
		return -1, nil
	}
	if err := st.sync(); err != nil { // only a commit frees pages
		return -1, err
	}
	f, err := os.OpenFile(st.path, os.O_WRONLY, 0)
	if err != nil {
		return -1, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	fd, tx, size := int(f.Fd()), st.pending.tx, int64(st.file.Info().PageSize)
	var info unix.Stat_t
	if err := unix.Fstat(fd, &info); err != nil {
		return -1, err
	}
	stats := st.file.Stats()
	live := tx.Size() - int64(stats.FreePageN+stats.PendingPageN)*size
	if from == 0 && info.Blocks*512-live < max(minReclaim, live/1000) {
		return -1, nil
	}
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
		if page.Type == "free" {
			if err := unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(page.ID)*size, size); err != nil {
				return -1, err
			}
		}
		from = page.ID + 1
	}
	return from, nil
}
