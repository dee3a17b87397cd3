package blob

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/internal/errdefs"
)

// Remote is an object store, or the part of one that belongs to this cluster alone. A
// listing must include every finished Put, and each method must fail if the store stalls.
type Remote interface {
	// Put stores an object whose SHA-256 is sum.
	Put(ctx context.Context, name string, r io.ReaderAt, size int64, sum [sha256.Size]byte) error
	// Get opens an object and returns its size. The error may wrap fs.ErrNotExist.
	Get(ctx context.Context, name string) (io.ReadCloser, int64, error)
	// List visits the objects whose names start with prefix, in order, until visit returns false.
	List(ctx context.Context, prefix string, visit func(name string, size int64) bool) error
	// Delete deletes an object, if it exists.
	Delete(ctx context.Context, name string) error
}

const (
	remoteDir = "blobs/"
	// copiesTried limits the remote copies of a blob that a read tries.
	copiesTried = 4
	// remoteConcurrency limits the requests of a migration or a collection.
	remoteConcurrency = 4
	// A collection tracks one copy for each garbageCost bytes of the heap's limit, and at most maxGarbage,
	// because a listing may never end. It finds the rest once those are deleted.
	garbageCost, maxGarbage = 2 << 10, 20_000_000
)

// copyID names one upload of a blob, whose object is blobs/DIGEST.ID. No ID is used twice, so
// deleting an old copy can never hit one that another node has just written. Newer IDs sort first.
type copyID [16]byte

func copyName(d Digest, id copyID) string {
	return remoteDir + d.hex() + "." + hex.EncodeToString(id[:])
}

// parseCopy accepts only the names that copyName returns.
func parseCopy(name string) (d Digest, id copyID, ok bool) {
	digest, suffix, _ := strings.Cut(strings.TrimPrefix(name, remoteDir), ".")
	raw, _ := hex.DecodeString(suffix)
	copy(id[:], raw)
	d, _ = parseHex(digest)
	return d, id, name == copyName(d, id)
}

// usesRemote reports whether the cluster has a remote store, reachable or not.
func (s *Store) usesRemote() bool { return s.cfg.Remote != nil && s.cfg.UsesRemote() }

// remoteError counts and wraps a failure of the remote store. It accepts nil.
func (s *Store) remoteError(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return err
	}
	s.metrics.remoteErrors.Inc()
	return &RemoteError{Cause: err}
}

// upload writes a new remote copy of d.
func (s *Store) upload(ctx context.Context, d Digest, from io.ReaderAt, size int64) error {
	var id copyID
	binary.BigEndian.PutUint64(id[:], ^uint64(time.Now().UnixNano()))
	_, _ = rand.Read(id[8:]) // never fails
	remote, err := s.cfg.Remote(ctx)
	if err == nil {
		err = remote.Put(ctx, copyName(d, id), from, size, d)
	}
	if err == nil {
		s.metrics.uploaded.Add(float64(size))
		s.noteUploaded(d)
	}
	if err = s.remoteError(ctx, err); ctx.Err() == nil {
		s.mu.Lock()
		s.uploadErr = err
		s.uploadTime = time.Now()
		s.mu.Unlock()
	}
	return err
}

// collectedRemote reports whether the remote store has lost the copy of d that was uploaded at a time.
// A collection spares a copy for Config.GCAfter, so most writes need not ask.
func (s *Store) collectedRemote(ctx context.Context, d Digest, uploaded time.Time) (bool, error) {
	if time.Since(uploaded) < s.cfg.GCAfter/2 {
		return false, nil
	}
	// The lease comes first, or the copy could be deleted right after the listing.
	if _, err := s.has(ctx, s.collector(), []Digest{d}); err != nil {
		return false, fmt.Errorf("renew the lease on blob %s: %w", d, err)
	}
	names, err := s.remoteCopies(ctx, d)
	return err == nil && len(names) == 0, err
}

// remoteCopies returns the names of d's newest remote copies.
func (s *Store) remoteCopies(ctx context.Context, d Digest) (names []string, _ error) {
	remote, err := s.cfg.Remote(ctx)
	if err == nil {
		err = remote.List(ctx, remoteDir+d.hex(), func(name string, _ int64) bool {
			names = append(names, name)
			return len(names) < copiesTried
		})
	}
	return names, s.remoteError(ctx, err)
}

// putRemote uploads a staged blob and then caches it. In that order, failed writes leave
// nothing on the disk. It uploads even if a copy exists, which may be about to be collected.
func (s *Store) putRemote(ctx context.Context, st *tempBlob, d Digest) error {
	f, err := s.fs.Open(st.file.Name())
	if err == nil {
		err = s.upload(ctx, d, f, st.size)
		_ = f.Close() // read only
	}
	if err != nil {
		st.discard()
		return err
	}
	return s.cache(ctx, st, d)
}

// fetchAnywhere copies d to this node from the remote store, if there is one, or from other
// nodes. They may have a blob that is not migrated yet, or a cached one during an outage.
func (s *Store) fetchAnywhere(ctx context.Context, d Digest) error {
	if !s.usesRemote() {
		return s.fetch(ctx, d)
	}
	err := s.fetchRemote(ctx, d)
	switch {
	case err == nil || ctx.Err() != nil:
	case s.fetchFrom(ctx, &arrival{digest: d}, s.holders(ctx, d, s.aliveOthers(d))) == nil:
		if errors.Is(err, ErrMismatch) { // Migrate replaces a missing copy
			_ = s.uploadLocal(ctx, d) // supersedes the damaged copy; the read succeeds anyway
		}
		return nil
	case errors.Is(err, ErrNotFound): // a node may have migrated and evicted it meanwhile
		return s.fetchRemote(ctx, d)
	}
	return err
}

func (s *Store) aliveOthers(d Digest) (alive []string) {
	for _, node := range s.others(d) {
		if s.liveRank(node) == 0 {
			alive = append(alive, node)
		}
	}
	return alive
}

// fetchRemote caches the newest intact remote copy of d.
func (s *Store) fetchRemote(ctx context.Context, d Digest) error {
	names, err := s.remoteCopies(ctx, d)
	if err != nil {
		return err
	}
	lost := &LostError{Path: remoteDir + d.hex(), Remote: true, Cause: ErrNotFound}
	for _, name := range names {
		switch err := s.download(ctx, name, d); {
		case errors.Is(err, ErrMismatch), errors.Is(err, errdefs.ErrTooLarge):
			s.metrics.remoteErrors.Inc()
			s.log.Error().Err(err).Str("object", name).Msg("damaged blob in the blob store")
			lost.Path = name
			lost.Cause = ErrMismatch
		case !errors.Is(err, fs.ErrNotExist): // otherwise it was collected after the listing
			return err
		}
	}
	return lost
}

// download verifies one remote copy and caches it.
func (s *Store) download(ctx context.Context, name string, d Digest) error {
	remote, err := s.cfg.Remote(ctx)
	if err != nil {
		return s.remoteError(ctx, err)
	}
	body, size, err := remote.Get(ctx, name)
	if err != nil {
		return s.remoteError(ctx, err)
	}
	defer body.Close()
	st, err := s.newTempBlob(max(size, 0), 0)
	if err != nil {
		return err
	}
	if err := copyChecked(ctx, st, body); err != nil {
		st.discard()
		if errors.Is(err, ErrNoSpace) {
			return err
		}
		return s.remoteError(ctx, err)
	}
	s.metrics.downloaded.Add(float64(st.size))
	return s.cache(ctx, st, d)
}

// collector returns the node that collects remote garbage. Nodes may disagree about it,
// because concurrent collections are safe.
func (s *Store) collector() string {
	if ring := s.aliveFirst(s.cfg.Owners(Digest{})); len(ring) > 0 {
		return ring[0]
	}
	return s.cfg.Self
}

// CollectRemote deletes the remote copies that every collection for the last grace period has
// found unused or superseded by a newer copy, and returns their number. It deletes nothing
// after a failed listing, or without complete references. Run calls it on one node.
func (s *Store) CollectRemote(ctx context.Context, grace time.Duration) (int, error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	remote, err := s.cfg.Remote(ctx)
	if err != nil {
		return 0, s.remoteError(ctx, err)
	}
	if s.cfg.MayCollect != nil {
		if err := s.cfg.MayCollect(ctx, remote); err != nil {
			return 0, err
		}
	}
	begun := time.Now()
	named, err := s.referenced(ctx)
	if err != nil {
		return 0, err
	}
	type object struct {
		digest     Digest
		id         copyID
		size       int64
		superseded bool
	}
	if begun.Sub(s.collected) > max(grace, time.Hour) {
		s.garbage = nil // it may have been referenced while this node did not look
	}
	var due []object
	var newest object
	garbage := map[copyID]time.Time{}
	room := min(debug.SetMemoryLimit(-1)/garbageCost, maxGarbage)
	err = remote.List(ctx, remoteDir, func(name string, size int64) bool {
		d, id, ok := parseCopy(name)
		if !ok {
			return true
		}
		o := object{d, id, size, d == newest.digest && size == newest.size && name > copyName(d, newest.id)}
		if !o.superseded {
			newest = o
		}
		if since, known := s.garbage[id]; o.superseded || !named[d] && !s.inUse(d) {
			if !known {
				since = time.Now()
			} else if begun.Sub(since) >= grace {
				due = append(due, o)
			}
			garbage[id] = since
			room = room - 1
		}
		return room > 0
	})
	if err != nil {
		return 0, s.remoteError(ctx, err)
	}
	s.garbage = garbage
	s.collected = time.Now()
	if len(due) == 0 {
		return 0, nil
	}
	asked := time.Now()
	if named, err = s.referenced(ctx); err != nil { // a listing can take long
		return 0, err
	}
	var deleted atomic.Int64
	deletes, running := errgroup.WithContext(ctx)
	deletes.SetLimit(remoteConcurrency)
	for _, o := range due {
		deletes.Go(func() error {
			s.mu.Lock()
			needed := named[o.digest] || s.protectedLocked(o.digest, asked) // a write may have committed since
			s.mu.Unlock()
			if running.Err() != nil || needed && !o.superseded {
				return nil
			}
			deleted.Add(1)
			return remote.Delete(running, copyName(o.digest, o.id))
		})
	}
	if err := deletes.Wait(); err != nil {
		return 0, s.remoteError(ctx, err)
	}
	s.metrics.remoteCollected.Add(float64(deleted.Load()))
	return int(deleted.Load()), nil
}

// referenced returns the set of digests that the cluster references.
func (s *Store) referenced(ctx context.Context) (map[Digest]bool, error) {
	digests, err := s.cfg.Referenced(ctx)
	if err != nil {
		return nil, fmt.Errorf("collect blobs: %w", err)
	}
	named := map[Digest]bool{}
	for d := range digests {
		named[d] = true
	}
	return named, nil
}
