package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/etxtbsy"
	"github.com/covey-dev/covey/internal/filetree"
)

// Recipe describes a directory that the caller fills, such as unpacked or compiled code.
type Recipe struct {
	// App is charged for the directory, if it is the first to need it.
	App string
	// Key and From together must determine the content. The store evicts the directory before those in From.
	Key  string
	From []*Dir
	// Compiles makes a [Progress] call the work [Compiling].
	Compiles bool
	// Fill writes to an empty directory, which is then renamed. It calls reserve before each
	// write, with the space that this adds. An error that wraps [ErrInvalid] is remembered for a while.
	Fill func(ctx context.Context, dir string, reserve func(Space) error) error
}

// Space is room on a disk.
type Space struct{ Bytes, Inodes int64 }

// Plus returns the sum of s and other.
func (s Space) Plus(other Space) Space {
	return Space{Bytes: s.Bytes + other.Bytes, Inodes: s.Inodes + other.Inodes}
}

// Within reports whether s exceeds limit in neither bytes nor inodes.
func (s Space) Within(limit Space) bool { return s.Bytes <= limit.Bytes && s.Inodes <= limit.Inodes }

// Dir is the result of a [Recipe]. It must not be changed.
type Dir struct {
	Path  string
	Empty bool
	// Size includes the directories that it was made from.
	Size Space
	// Release allows the store to delete it. Further calls do nothing.
	Release func()

	names []string // of all that it was made from, and then its own
}

func (r Recipe) names() (names []string) {
	for _, d := range r.From {
		names = append(names, d.names...)
	}
	return append(names, layerNames(append(slices.Clip(names), "made "+r.Key))[len(names)])
}

func (r Recipe) step() Step {
	switch {
	case r.Compiles:
		return Compiling
	case len(r.From) > 0:
		return Assembling
	}
	return Unpacking
}

// Make returns a recipe's directory, which the caller must release. Concurrent callers share
// one filling, which continues if they cancel.
func (s *Store) Make(ctx context.Context, r Recipe) (*Dir, error) {
	if d := s.Find(r); d != nil {
		return d, nil
	}
	names := r.names()
	name := names[len(names)-1]
	s.follow(ctx, r.step(), name)
	e, err := s.share(ctx, name, names, func(*entry) error {
		// Code has an account of its own, so that it need not take turns with the app's images.
		_, err := s.layer(r.App+"/code", name, func(l *layer) error {
			l.Height = len(names)
			return s.create(l, name, func(dir string) error { return s.fillDir(r, l, dir) })
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	defer s.release(e)
	return s.Find(r), nil
}

// Find is like [Store.Make], but returns nil unless the directory is complete. It does no I/O.
func (s *Store) Find(r Recipe) *Dir {
	names := r.names()
	name := names[len(names)-1]
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.layers[name]
	if l == nil {
		return nil
	}
	select {
	case <-l.ready:
	default:
		return nil
	}
	e := s.images[name]
	if e == nil {
		e = &entry{names: names, ready: l.ready}
		s.images[name] = e
	}
	e.refs++
	size := l.space()
	for _, from := range r.From {
		size = size.Plus(from.Size)
	}
	return &Dir{Path: s.path(name), Empty: l.Entries == 1, Size: size, Release: sync.OnceFunc(func() { s.release(e) }), names: names}
}

// Link adds the files of d to a directory that is being filled, as hard links. They replace what is in their way.
func (s *Store) Link(ctx context.Context, d *Dir, to string) error {
	return linkDir(ctx, d.Path, to, true)
}

// Join is like [Store.Link], but fails with fs.ErrExist if something is in the way.
func (s *Store) Join(ctx context.Context, d *Dir, to string) error {
	return linkDir(ctx, d.Path, to, false)
}

// linkDir follows no link. Each new version waits for it, so it makes only one system call for each file.
func linkDir(ctx context.Context, from, to string, replace bool) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close() // read only
	target, err := os.Open(to)
	if err != nil {
		return err
	}
	defer target.Close() // read only
	entries, err := source.ReadDir(-1)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	var dirs []string
	for _, entry := range entries {
		err := linkEntry(source, target, entry)
		if replace && errors.Is(err, fs.ErrExist) {
			err = errors.Join(filetree.Remove(filepath.Join(to, entry.Name())), linkEntry(source, target, entry))
		}
		if err != nil {
			return fmt.Errorf("link %q: %w", entry.Name(), err)
		}
		if entry.IsDir() {
			dirs = append(dirs, entry.Name())
		}
	}
	_, _ = source.Close(), target.Close() // a deep tree must not use up the descriptors
	for _, name := range dirs {
		if err := linkDir(ctx, filepath.Join(from, name), filepath.Join(to, name), replace); err != nil {
			return err
		}
	}
	return nil
}

// linkEntry links a file into target, or makes a directory there unless it has one.
func linkEntry(source, target *os.File, entry fs.DirEntry) error {
	if !entry.IsDir() {
		return unix.Linkat(int(source.Fd()), entry.Name(), int(target.Fd()), entry.Name(), 0)
	}
	path := filepath.Join(target.Name(), entry.Name())
	err := os.Mkdir(path, 0o755)
	if err == nil {
		return os.Chmod(path, 0o755) // regardless of the umask
	}
	if info, statErr := os.Lstat(path); statErr == nil && info.IsDir() {
		return nil
	}
	return err
}

// fillDir follows a recipe, and charges l for the files that it does not share.
func (s *Store) fillDir(r Recipe, l *layer, dir string) error {
	ctx, cancel := context.WithTimeout(s.ctx, fillTimeout)
	defer cancel()
	var taken Space
	reserve := func(more Space) error {
		before := taken
		taken = taken.Plus(more)
		s.mu.Lock()
		l.Bytes = taken.Bytes
		l.Inodes = taken.Inodes
		s.mu.Unlock()
		if s.admitsSmallCode(l, taken) {
			return nil
		}
		return s.reserve(l, before, more)
	}
	if err := r.Fill(ctx, dir, reserve); err != nil {
		return err
	}
	taken = Space{} // from here on, what it really has
	var programs []string
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		l.Entries++
		if info.IsDir() || info.Sys().(*syscall.Stat_t).Nlink == 1 {
			taken = taken.Plus(Space{Bytes: max(info.Size(), blockSize), Inodes: 1})
			if info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
				programs = append(programs, path)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	etxtbsy.Settle(programs...)
	if err := reserve(Space{}); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}
