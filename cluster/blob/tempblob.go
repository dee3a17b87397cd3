package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/etxtbsy"
)

// blobMode lets any user execute a blob through an inherited descriptor. The store's
// directories are 0700, so other users cannot reach it by path.
const blobMode = 0o555

// spaceCheckEvery is the number of bytes written between free space checks.
const spaceCheckEvery = 256 << 10

// tempBlob is a blob being written. It is not safe for concurrent use. Finish it with
// commit or discard.
type tempBlob struct {
	store *Store
	file  File
	hash  hash.Hash
	sums  checksums
	size  int64
	// checked is the size covered by the last free space check.
	checked  int64
	keepFree int64
}

// newTempBlob starts a blob of about want bytes, or of unknown size if want is 0. It
// leaves keepFree bytes of the disk, and at least Config.FreeMin.
func (s *Store) newTempBlob(want, keepFree int64) (*tempBlob, error) {
	s.mu.Lock()
	closed := s.closed
	s.mu.Unlock()
	if closed {
		return nil, ErrClosed
	}
	if want > s.cfg.SizeMax {
		return nil, fmt.Errorf("stage blob of %d bytes: %w", want, errdefs.ErrTooLarge)
	}
	create := func() (File, error) {
		if err := s.checkSpace(want, keepFree); err != nil {
			return nil, err
		}
		f, err := s.fs.Create(s.dir(stagingDir))
		if err != nil {
			return nil, fmt.Errorf("stage blob: %w", diskError(err))
		}
		return f, nil
	}
	f, err := create()
	if errors.Is(err, fs.ErrNotExist) && s.makeDirs() == nil { // they were deleted behind the store's back
		f, err = create()
	}
	if err != nil {
		return nil, err
	}
	return &tempBlob{store: s, file: f, hash: sha256.New(), checked: want, keepFree: keepFree}, nil
}

// checkSpace checks the free space. It is best effort, so a later write can still
// fail with ENOSPC.
func (s *Store) checkSpace(want, keepFree int64) error {
	keepFree = max(keepFree, s.cfg.FreeMin)
	if keepFree == 0 {
		return nil
	}
	free, err := s.fs.Free(s.cfg.Dir)
	if err == nil && free-want < keepFree {
		s.evict(2*keepFree + want - free)
		free, err = s.fs.Free(s.cfg.Dir)
	}
	if err != nil {
		return fmt.Errorf("stage blob: %w", err)
	}
	if free-want < keepFree {
		return fmt.Errorf("stage blob of %d bytes: %w: %d bytes free, %d must stay free", want, ErrNoSpace, free, keepFree)
	}
	return nil
}

// Write appends p and hashes it.
func (st *tempBlob) Write(p []byte) (int, error) {
	if st.size+int64(len(p)) > st.store.cfg.SizeMax {
		return 0, fmt.Errorf("stage blob: %w", errdefs.ErrTooLarge)
	}
	if st.size+int64(len(p)) > st.checked {
		if err := st.store.checkSpace(int64(len(p)), st.keepFree); err != nil {
			return 0, err
		}
		st.checked = st.size + spaceCheckEvery
	}
	n, err := st.file.Write(p)
	st.hash.Write(p[:n])
	_, _ = st.sums.Write(p[:n]) // never fails
	st.size += int64(n)
	if err != nil {
		return n, fmt.Errorf("stage blob: %w", diskError(err))
	}
	return n, nil
}

func (st *tempBlob) digest() Digest { return Digest(st.hash.Sum(nil)) }

// discard deletes the temporary file.
func (st *tempBlob) discard() {
	_ = st.file.Close()
	if err := st.store.fs.Remove(st.file.Name()); err != nil {
		// The next Open will remove it.
		st.store.log.Warn().Err(err).Msg("failed to remove staging file")
	}
}

// commit durably stores the data as blob d, unless a verified replica already exists.
// It syncs the data before the rename, so a crash never exposes a partial blob, and
// syncs the directory before returning. st cannot be used afterward.
func (st *tempBlob) commit(ctx context.Context, d Digest) error {
	s := st.store
	if err := matches(st.hash, d); err != nil {
		st.discard()
		return fmt.Errorf("commit blob %s: %w", d, err)
	}
	if have, err := s.holds(ctx, d); have || err != nil {
		st.discard()
		return err
	}
	// Never retry a failed fsync. The kernel may have dropped the dirty pages, so a
	// retry could falsely succeed.
	if err := errors.Join(st.file.Chmod(blobMode), st.file.Sync()); err != nil {
		st.discard()
		return fmt.Errorf("commit blob %s: %w", d, diskError(err))
	}
	if err := st.file.Close(); err != nil {
		st.discard()
		return fmt.Errorf("commit blob %s: %w", d, diskError(err))
	}
	etxtbsy.Settle(st.file.Name())
	if err := s.publish(d, st.file.Name(), st.sums); err != nil {
		return fmt.Errorf("commit blob %s: %w", d, diskError(err))
	}
	if s.diskIsCache() {
		s.makeRoom(d, st.size)
	}
	return nil
}

// publish renames a finished file into place and indexes it.
func (s *Store) publish(d Digest, from string, sums checksums) error {
	shard := filepath.Dir(s.path(d))
	var err error
	if !s.shards[d[0]].Load() || s.fs.Rename(from, s.path(d)) != nil { // the directory may have been deleted
		if err = s.fs.MkdirAll(shard); err == nil {
			err = s.fs.SyncDir(filepath.Dir(shard))
		}
		s.shards[d[0]].Store(err == nil)
		if err == nil {
			err = s.fs.Rename(from, s.path(d))
		}
	}
	if err != nil {
		return errors.Join(err, s.fs.Remove(from))
	}
	if err := s.fs.SyncDir(shard); err != nil {
		// The file might not survive a power failure, so remove it rather than rely on
		// it.
		return errors.Join(err, s.fs.Remove(s.path(d)))
	}
	e := &entry{size: sums.size, stored: time.Now(), checked: time.Now()}
	e.sums.Store(&sums)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries[d] = e
	s.turnover.add(e.size, e.stored)
	return nil
}

// touch reports whether a verified replica of d exists, and resets its GC period
// because it is about to be referenced.
func (s *Store) touch(d Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.touchLocked(d)
}

func (s *Store) touchLocked(d Digest) bool {
	e := s.entries[d]
	if e == nil || e.sums.Load() == nil {
		return false
	}
	e.unreferenced = time.Time{}
	return true
}
