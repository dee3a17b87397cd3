package image

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
)

// Finisher adds files to a merged image in dir. It must replace a file rather than write to it,
// because the layers share it.
type Finisher func(ctx context.Context, dir string, img *Image) error

// AcquireMerged is [Store.Acquire] for an image that needs no overlay: its Dirs have one element, made of
// hard links into the layers. finish runs whenever the store makes that directory.
func (s *Store) AcquireMerged(ctx context.Context, config string, layers []string, finish Finisher) (*Image, error) {
	return s.acquire(ctx, "", config, layers, finish)
}

// merge replaces the Dirs of img with the named directory, which it makes if necessary.
func (s *Store) merge(img *Image, name string, finish Finisher) error {
	ctx, cancel := context.WithTimeout(s.ctx, fillTimeout)
	defer cancel()
	_, err := s.layer("", name, func(l *layer) error {
		endTurn, err := s.awaitTurn(ctx, l.App) // which guards the layer's size
		if err != nil {
			return err
		}
		defer endTurn()
		return s.create(l, name, func(dir string) error {
			if err := os.Chmod(dir, 0o755); err != nil {
				return err
			}
			for _, lower := range slices.Backward(img.Dirs) {
				if err := s.linkTree(ctx, l, s.path(lower), dir); err != nil {
					return err
				}
			}
			return finish(ctx, dir, img)
		})
	})
	img.Dirs = []string{name}
	return err
}

// linkTree applies one layer's directory to another, by the rules of overlayfs. It follows no link.
func (s *Store) linkTree(ctx context.Context, l *layer, from, to string) error {
	entries, err := os.ReadDir(from)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	for _, entry := range entries {
		source := filepath.Join(from, entry.Name())
		target := filepath.Join(to, entry.Name())
		info, err := entry.Info()
		if err != nil {
			return err
		}
		l.Bytes = l.Bytes + info.Size()
		l.Entries = l.Entries + 1
		if below, err := os.Lstat(target); err == nil {
			merges := info.IsDir() && below.IsDir() && !s.opaque(source)
			if !merges {
				if err := filetree.Remove(target); err != nil {
					return err
				}
			}
		}
		switch info.Mode().Type() { // whiteouts and pipes leave nothing
		case fs.ModeDir:
			if err = os.MkdirAll(target, 0o700); err == nil {
				err = errors.Join(s.linkTree(ctx, l, source, target), os.Chmod(target, info.Mode().Perm()))
			}
		case 0, fs.ModeSymlink:
			err = unix.Linkat(unix.AT_FDCWD, source, unix.AT_FDCWD, target, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
