package raftlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/internal/setting"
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
// exist. After an error, nothing of it is left.
func CopyDir(ctx context.Context, from, to string) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	err := copyTree(ctx, from, to)
	if boltfile.Full(err) {
		err = fmt.Errorf("%w; the copy needs %s", err, setting.Rounded(DiskUsage(from)))
	}
	if err != nil {
		return errors.Join(err, filetree.Remove(to))
	}
	return nil
}

func copyTree(ctx context.Context, from, to string) error {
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
	size, err := io.Copy(sparseWriter{dst}, src)
	return errors.Join(err, dst.Truncate(size), dst.Sync(), dst.Close())
}

// sparseWriter skips blocks of zeros, so that a copy of a file with holes is no larger.
type sparseWriter struct{ file *os.File }

// Write implements io.Writer.
func (w sparseWriter) Write(p []byte) (n int, err error) {
	var zeros [4096]byte
	for block := range slices.Chunk(p, len(zeros)) {
		if bytes.Equal(block, zeros[:]) {
			_, err = w.file.Seek(int64(len(block)), io.SeekCurrent)
		} else {
			_, err = w.file.Write(block)
		}
		if err != nil {
			return n, err
		}
		n += len(block)
	}
	return n, nil
}
