package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/covey-dev/covey/cluster/blob/s3store"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/fsync"
)

// destination is where a schedule keeps its backups.
type destination interface {
	// put stores what write produces. The name appears only once the backup is complete.
	put(ctx context.Context, name string, write func(io.Writer) error) error
	get(ctx context.Context, name string) (io.ReadCloser, error)
	// remove deletes a backup, and what an interrupted put has left. Neither needs to exist.
	remove(ctx context.Context, name string) error
	// retained returns an error if the latest remove has freed no space.
	retained() error
	close()
}

// openDestination does not touch the destination.
func (b *Writer) openDestination(text string) (destination, error) {
	if !strings.HasPrefix(text, s3store.Scheme) {
		return directory{path: text, dataDir: b.Dir, lowOnSpace: b.Blobs.LowOnSpace}, nil
	}
	at, err := s3store.Parse(text)
	if err != nil {
		return nil, err
	}
	s, err := s3store.New(at)
	return bucket{s, b.Stored}, err
}

// locate returns the path or URL of a backup, in the form that `covey backup restore` takes.
func locate(destination, name string) string {
	if !strings.HasPrefix(destination, s3store.Scheme) {
		return filepath.Join(destination, name)
	}
	prefix, options, _ := strings.Cut(destination, "?")
	return strings.TrimSuffix(strings.TrimSuffix(prefix, "/")+"/"+name+"?"+options, "?")
}

// Upload streams what write produces to an object, which appears only if write succeeds.
func Upload(ctx context.Context, s *s3store.Store, name string, write func(io.Writer) error) error {
	r, w := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { w.CloseWithError(write(w)) })
	_, err := s.Upload(ctx, name, r)
	r.CloseWithError(err)
	writer.Wait()
	return err
}

type bucket struct {
	store  *s3store.Store
	stored func(context.Context) (map[string]uint64, error)
}

func (b bucket) put(ctx context.Context, name string, write func(io.Writer) error) error {
	accounts, _ := b.stored(ctx) // without the event store, the backup fails too
	var total uint64
	for _, size := range accounts {
		total += size
	}
	b.store.Expect(total)
	return Upload(ctx, b.store, name, write)
}

func (b bucket) get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, err := b.store.Get(ctx, name)
	return body, err
}

func (b bucket) remove(ctx context.Context, name string) error { return b.store.Delete(ctx, name) }

func (b bucket) retained() error { return b.store.Retained() }

func (b bucket) close() { b.store.Close() }

const (
	// marker names the file that tells a schedule's directory from the empty mount point beneath it.
	marker = ".covey-backups"
	// partial ends the name of a file until it is complete.
	partial = ".partial"
	// makeRoom is the remedy for a full destination.
	makeRoom = "free some space there, or lower --keep with `covey backup schedule set`"
)

// directory may be on a file system that is not mounted, so it changes nothing without its marker.
type directory struct {
	path, dataDir string
	// lowOnSpace reports on the disk of dataDir.
	lowOnSpace func() bool
}

// markDirectory creates a directory and its marker, unless they exist.
func markDirectory(path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(path, marker), []byte("Covey writes scheduled backups here only while this file exists.\n"))
}

func (d directory) checkMarker() error {
	_, err := os.Stat(filepath.Join(d.path, marker))
	if errors.Is(err, fs.ErrNotExist) {
		return errdefs.WithRemedy(fmt.Errorf("%s lacks the file %s, so it is probably not mounted", d.path, marker),
			"mount it; if you have replaced or emptied it, "+createAgain)
	}
	return err
}

func (d directory) put(_ context.Context, name string, write func(io.Writer) error) error {
	if err := d.checkMarker(); err != nil {
		return err
	}
	path := filepath.Join(d.path, name)
	f, err := os.OpenFile(path+partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return errdefs.WithRemedy(err, "make sure that the directory exists on that node, is writable and has room")
	}
	shared := sameDisk(d.path, d.dataDir)
	unsynced := 0
	err = write(io.MultiWriter(f, &meter{add: func(n int) error {
		unsynced += n
		if unsynced < fsync.EveryBytes {
			return nil
		}
		unsynced = 0
		if shared && d.lowOnSpace() {
			return fmt.Errorf("%s shares the data directory's disk, and the node needs the rest of it: %w", d.path, syscall.ENOSPC)
		}
		return f.Sync()
	}}))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = fsync.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // retention tries again
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return errdefs.WithRemedy(err, makeRoom)
	}
	return err
}

func (d directory) get(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(d.path, name))
}

func (d directory) remove(_ context.Context, name string) error {
	if err := d.checkMarker(); err != nil {
		return err
	}
	for _, name := range []string{name + partial, name} {
		if err := os.Remove(filepath.Join(d.path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsync.SyncDir(d.path)
}

func (directory) retained() error { return nil }

func (directory) close() {}

func sameDisk(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}
