package raftlog

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// HasState reports whether dir contains a group that Open would resume.
func HasState(dir string) bool {
	info, err := os.Stat(filepath.Join(dir, logFile))
	return err == nil && info.Size() > 0
}

// StartOver moves a directory and a copy of its mark to kept. After a crash at any point,
// the next start either repeats the repair or finds it complete. index and term are those
// at which the leader removed the member.
func StartOver(dir, markFile, kept string, index, term uint64) error {
	markFile = MarkPath(markFile, dir)
	// The reserve holds no data, and its space may be needed now.
	if err := errors.Join(os.MkdirAll(dir, 0o700), filetree.Remove(filepath.Join(dir, reserveFile))); err != nil {
		return err
	}
	err := copyFile(markFile, filepath.Join(dir, filepath.Base(markFile)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := integrity.WriteFile(markFile, mark{Phase: discarded}.encode()); err != nil {
		return err
	}
	if err := fsync.Rename(dir, kept); err != nil {
		return err
	}
	return integrity.WriteFile(markFile, mark{RemovedAt: index, RemovedIn: term}.encode())
}

// CopyDir copies and syncs the regular files under from. The destination must not
// exist.
func CopyDir(ctx context.Context, from, to string) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	return filepath.WalkDir(from, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil || rel == "." {
			return err
		}
		switch {
		case d.IsDir():
			return os.Mkdir(filepath.Join(to, rel), 0o700)
		case d.Name() == reserveFile || !d.Type().IsRegular():
			return nil
		default:
			return copyFile(path, filepath.Join(to, rel))
		}
	})
}

// copyFile copies a file. It fails if the destination exists.
func copyFile(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Sync(), dst.Close())
}
