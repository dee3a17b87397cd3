package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Open returns a read-only file for d, which the caller must close. Its mode is 0555,
// so any user can execute it through the descriptor. A missing or corrupt blob is
// fetched from other nodes, and concurrent callers share the fetch. The error wraps
// ErrNotFound if no reachable node has it.
func (s *Store) Open(ctx context.Context, d Digest) (*os.File, error) {
	return s.open(ctx, d, flightFetch, s.obtain)
}

// openLocal is Open without the fetch.
func (s *Store) openLocal(ctx context.Context, d Digest) (*os.File, error) {
	return s.open(ctx, d, flightVerify, s.verify)
}

// open reopens the cached handle, calling load to create one if necessary.
func (s *Store) open(ctx context.Context, d Digest, kind flightKind, load func(context.Context, Digest) error) (*os.File, error) {
	// The handle may be evicted or collected right after it is loaded, so retry a few
	// times.
	for range 4 {
		f, err := s.openCached(d)
		if f != nil || err != nil {
			return f, err
		}
		err = s.flights.do(ctx, flightKey{d, kind}, func(ctx context.Context) error { return load(ctx, d) })
		if err != nil {
			return nil, fmt.Errorf("open blob %s: %w", d, err)
		}
	}
	return nil, fmt.Errorf("open blob %s: %w", d, ErrNotFound)
}

// openCached reopens d's cached handle. It returns nil if there is none.
func (s *Store) openCached(d Digest) (*os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	e := s.entries[d]
	if e == nil || e.handle == nil {
		return nil, nil
	}
	s.handles.MoveToFront(e.elem)
	return reopen(e.handle)
}

// obtain verifies the local file, or fetches a replacement.
func (s *Store) obtain(ctx context.Context, d Digest) error {
	err := s.flights.do(ctx, flightKey{d, flightVerify}, func(ctx context.Context) error { return s.verify(ctx, d) })
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrMismatch) {
		return s.fetch(ctx, d)
	}
	return err
}

// verify opens d and caches the handle. It hashes the file unless this process already
// did and the inode is unchanged. A corrupt file is quarantined, and the error wraps
// ErrMismatch.
func (s *Store) verify(ctx context.Context, d Digest) error {
	s.mu.Lock()
	e := s.entries[d]
	if e == nil {
		s.mu.Unlock()
		return ErrNotFound
	}
	known, knownID := e.verified, e.id
	s.mu.Unlock()

	f, err := s.fs.Open(s.path(d))
	if errors.Is(err, fs.ErrNotExist) {
		s.forget(d, e)
		return ErrNotFound
	}
	if err != nil {
		return err
	}
	id, err := identify(f)
	if err == nil && (!known || id != knownID) {
		err = checkFile(ctx, f, d)
	}
	if err != nil {
		_ = f.Close()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		s.quarantine(d, e, err)
		return fmt.Errorf("%w: %w", ErrMismatch, err)
	}
	if !s.cacheHandle(d, e, f, id) {
		_ = f.Close()
	}
	return nil
}

// checkFile verifies that r's contents match d. A read error also fails the check.
func checkFile(ctx context.Context, r io.Reader, d Digest) error {
	h := sha256.New()
	if err := copyChecked(ctx, h, r); err != nil {
		return fmt.Errorf("read %s: %w", d, err)
	}
	return matches(h, d)
}

// copyChecked is like io.Copy but checks ctx between reads.
func copyChecked(ctx context.Context, w io.Writer, r io.Reader) error {
	buf := make([]byte, 256<<10)
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := r.Read(buf)
		if n > 0 {
			if _, werr := w.Write(buf[:n]); werr != nil {
				return werr
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// matches returns ErrMismatch unless h's sum is d.
func matches(h hash.Hash, d Digest) error {
	if got := Digest(h.Sum(nil)); got != d {
		return fmt.Errorf("%w: content is %s", ErrMismatch, got)
	}
	return nil
}

// cacheHandle caches f as e's verified handle, evicting the least recently used one if
// necessary. It reports whether it took ownership of f.
func (s *Store) cacheHandle(d Digest, e *entry, f *os.File, id fileID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.entries[d] != e {
		return false
	}
	s.dropHandleLocked(e)
	e.verified, e.id, e.size = true, id, id.size
	e.handle = f
	e.elem = s.handles.PushFront(e)
	for s.handles.Len() > s.cfg.OpenMax {
		oldest, ok := s.handles.Back().Value.(*entry)
		if !ok {
			panic("blob: unexpected type in the handle list")
		}
		s.dropHandleLocked(oldest)
	}
	return true
}

// dropHandleLocked closes e's descriptor; e stays verified.
func (s *Store) dropHandleLocked(e *entry) {
	if e.handle == nil {
		return
	}
	s.handles.Remove(e.elem)
	_ = e.handle.Close() // read-only
	e.handle, e.elem = nil, nil
}

// forget removes an entry whose file is gone, unless the entry has been replaced.
func (s *Store) forget(d Digest, e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[d] != e {
		return false
	}
	s.dropHandleLocked(e)
	delete(s.entries, d)
	return true
}

// quarantine moves a corrupt file aside. If that fails it deletes the file, so that it
// is not found again.
func (s *Store) quarantine(d Digest, e *entry, cause error) {
	if !s.forget(d, e) {
		return
	}
	s.metrics.quarantined.Inc()
	s.log.Error().Err(cause).Stringer("digest", d).Msg("quarantined corrupt blob")
	aside := filepath.Join(s.dir(quarantineDir), fmt.Sprintf("%s.%d", d.hex(), time.Now().UnixNano()))
	err := s.fs.Rename(s.path(d), aside)
	if err != nil {
		err = s.fs.Remove(s.path(d))
	}
	if err == nil {
		err = s.fs.SyncDir(filepath.Dir(s.path(d)))
	}
	if err != nil {
		s.log.Error().Err(err).Stringer("digest", d).Msg("failed to quarantine corrupt blob")
	}
	s.trimQuarantine()
}

// quarantineMax limits the corrupt files kept for inspection.
const quarantineMax = 16

// trimQuarantine deletes arbitrary quarantined files until quarantineMax remain.
func (s *Store) trimQuarantine() {
	files, err := s.fs.ReadDir(s.dir(quarantineDir))
	for i := 0; err == nil && i < len(files)-quarantineMax; i++ {
		err = s.fs.Remove(filepath.Join(s.dir(quarantineDir), files[i].Name()))
	}
	if err != nil {
		s.log.Warn().Err(err).Msg("failed to trim quarantine")
	}
}
