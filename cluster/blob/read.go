package blob

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// blockSize is the unit in which reads are verified. The checksums take 32 KiB of
// memory for each GiB in use.
const blockSize = 128 << 10

// checksums holds the CRC-32C of each block of a blob. They are computed together with
// the digest and never stored, so they need no protection of their own.
type checksums struct {
	size   int64
	blocks []uint32
}

// Write extends the checksums by p.
func (c *checksums) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		filled := int(c.size % blockSize)
		if filled == 0 {
			c.blocks = append(c.blocks, 0)
		}
		n := min(len(rest), blockSize-filled)
		last := &c.blocks[len(c.blocks)-1]
		*last = updateCRC(*last, rest[:n])
		c.size = c.size + int64(n)
		rest = rest[n:]
	}
	return len(p), nil
}

func updateCRC(crc uint32, p []byte) uint32 {
	return crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), p)
}

// replica reads a local blob and verifies every block. It is not safe for concurrent use.
type replica struct {
	*checksums
	store  *Store
	digest Digest
	entry  *entry
	file   *os.File
	buf    []byte
}

// block returns the bytes from offset to the end of their block. They are valid until
// the next call. If the block is damaged, it quarantines the file and returns ErrMismatch.
func (r *replica) block(offset int64) ([]byte, error) {
	start := offset - offset%blockSize
	buf := r.buf[:min(blockSize, r.size-start)]
	_, err := r.file.ReadAt(buf, start)
	if err == nil && updateCRC(0, buf) != r.blocks[start/blockSize] {
		err = errors.New("wrong checksum")
	}
	if err != nil {
		return nil, r.store.quarantine(r.digest, r.entry, fmt.Errorf("block at offset %d: %s", start, err.Error()))
	}
	return buf[offset-start:], nil
}

// Close closes the file.
func (r *replica) Close() error { return r.file.Close() }

// Open verifies all of d and returns a read-only file, which the caller must close. Its
// mode is 0555, so any user can execute it through the descriptor. A missing or corrupt
// blob is fetched from other nodes, and concurrent callers share the fetch. If no
// reachable node has it, the error is a [*LostError].
func (s *Store) Open(ctx context.Context, d Digest) (*os.File, error) {
	defer s.hold(d)()
	f, err := s.openWhole(ctx, d)
	if !unusable(err) {
		return f, err
	}
	if err = s.load(ctx, d); err == nil {
		f, err = s.openWhole(ctx, d)
	}
	return f, s.readError(ctx, d, err)
}

// load fetches d, or joins a fetch in progress.
func (s *Store) load(ctx context.Context, d Digest) error {
	return s.flights.do(ctx, flightKey{d, flightFetch}, func(ctx context.Context) error {
		if s.present(d) {
			return nil // another fetch has just finished
		}
		return s.fetchAnywhere(ctx, d)
	})
}

// unusable reports whether err means that a replica is missing or damaged.
func unusable(err error) bool { return errors.Is(err, ErrNotFound) || errors.Is(err, ErrMismatch) }

// readError describes a read that failed on all replicas. It accepts nil.
func (s *Store) readError(ctx context.Context, d Digest, err error) error {
	lost, ok := errors.AsType[*LostError](err)
	switch {
	case err == nil:
		return nil
	case ok:
		lost = new(*lost) // the callers of one fetch share it
	case unusable(err):
		lost = &LostError{Path: s.path(d), Cause: err}
	default:
		return fmt.Errorf("read blob %s: %w", d, err)
	}
	lost.Unavailable = true
	if s.allAlive() && s.cfg.Sync(ctx) == nil {
		absent, all := s.nowhere(ctx, []Digest{d})
		onNoNode := all && len(absent) > 0
		if onNoNode && lost.Remote && !errors.Is(lost.Cause, ErrMismatch) {
			absent, err = s.notInRemote(ctx, absent) // a node may have migrated and evicted it meanwhile
			all = err == nil
		}
		lost.Unavailable = !all || len(absent) == 0
	}
	return lost
}

// openWhole is Open without the fetch.
func (s *Store) openWhole(ctx context.Context, d Digest) (*os.File, error) {
	r, err := s.openLocal(ctx, d)
	if err != nil {
		return nil, err
	}
	for offset := int64(0); offset < r.size; offset += blockSize {
		if _, err := r.block(offset); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	return r.file, nil
}

// openLocal opens this node's replica. The first use after a restart hashes the file.
func (s *Store) openLocal(ctx context.Context, d Digest) (*replica, error) {
	s.mu.Lock()
	e := s.entries[d]
	closed := s.closed
	s.mu.Unlock()
	switch {
	case closed:
		return nil, ErrClosed
	case e == nil:
		return nil, ErrNotFound
	}
	for e.sums.Load() == nil {
		if err := s.flights.do(ctx, flightKey{d, flightVerify}, func(ctx context.Context) error { return s.verify(ctx, d, e) }); err != nil {
			return nil, err
		}
	}
	f, err := s.openFile(d, e)
	if err != nil {
		return nil, err
	}
	sums := e.sums.Load()
	info, err := f.Stat()
	if err == nil && info.Size() != sums.size {
		err = fmt.Errorf("it has %d bytes instead of %d", info.Size(), sums.size)
	}
	if err != nil {
		return nil, errors.Join(s.quarantine(d, e, err), f.Close())
	}
	return &replica{checksums: sums, store: s, digest: d, entry: e, file: f, buf: make([]byte, min(blockSize, sums.size))}, nil
}

// present reports whether d is in the index, verified or not.
func (s *Store) present(d Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries[d] != nil
}

// onDisk is like present, but notices a file that was deleted behind the store's back.
func (s *Store) onDisk(d Digest) bool {
	s.mu.Lock()
	e := s.entries[d]
	s.mu.Unlock()
	if e == nil {
		return false
	}
	f, err := s.openFile(d, e)
	if err == nil {
		_ = f.Close() // read only
	}
	return !unusable(err)
}

// openFile opens e's file. If it is missing or unreadable, repair will replace it.
func (s *Store) openFile(d Digest, e *entry) (*os.File, error) {
	f, err := s.fs.Open(s.path(d))
	switch {
	case err == nil, errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.ENOMEM):
		return f, err // the file is not at fault
	case !errors.Is(err, fs.ErrNotExist):
		return nil, s.quarantine(d, e, err)
	case s.forget(d, e):
		s.log.Error().Str("file", s.path(d)).Msg("blob file is missing")
	}
	return nil, ErrNotFound
}

// verify compares e's file with its digest and records its checksums.
func (s *Store) verify(ctx context.Context, d Digest, e *entry) error {
	f, err := s.openFile(d, e)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	sums := new(checksums)
	if err := checkFile(ctx, io.TeeReader(f, sums), d); ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		return s.quarantine(d, e, err)
	}
	e.sums.Store(sums)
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
	buf := make([]byte, blockSize)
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

// forget removes an entry whose file is gone, unless the entry has been replaced.
func (s *Store) forget(d Digest, e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[d] != e {
		return false
	}
	delete(s.entries, d)
	s.epoch.Add(1)
	return true
}

// quarantine moves a damaged file aside for repair to replace, and returns ErrMismatch.
func (s *Store) quarantine(d Digest, e *entry, cause error) error {
	damage := fmt.Errorf("%w: %s: %w", ErrMismatch, s.path(d), cause)
	aside := filepath.Join(s.dir(quarantineDir), d.hex())
	s.mu.Lock()
	if s.entries[d] != e {
		s.mu.Unlock()
		return damage
	}
	// Rename under the mutex, or this could move a replacement that has just arrived.
	err := s.fs.Rename(s.path(d), aside)
	delete(s.entries, d)
	s.epoch.Add(1)
	s.mu.Unlock()
	s.metrics.quarantined.Inc()
	s.log.Error().Err(errors.Join(cause, err)).Str("file", s.path(d)).Str("kept_as", aside).Msg("quarantined corrupt blob")
	s.trimQuarantine()
	return damage
}

// quarantineMax limits the corrupt files kept for inspection.
const quarantineMax = 16

// trimQuarantine deletes quarantined files beyond quarantineMax, but only those that
// have been replaced. The others may be all that is left of the data.
func (s *Store) trimQuarantine() {
	files, err := s.fs.ReadDir(s.dir(quarantineDir))
	for i := 0; err == nil && i < len(files)-quarantineMax; i++ {
		if d, ok := parseHex(files[i].Name()); ok && s.present(d) {
			err = s.fs.Remove(filepath.Join(s.dir(quarantineDir), files[i].Name()))
		}
	}
	if err != nil {
		s.log.Warn().Err(err).Msg("failed to trim quarantine")
	}
}
