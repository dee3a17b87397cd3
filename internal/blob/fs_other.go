//go:build !linux

package blob

import (
	"math"
	"os"
	"time"
)

// freeBytes reports unlimited space on this platform. A full disk still causes ENOSPC.
func freeBytes(string) (int64, error) { return math.MaxInt64, nil }

// reopen opens the path again.
func reopen(f *os.File) (*os.File, error) { return os.Open(f.Name()) }

func dropCache(*os.File) {}

// fileID is used to detect that a file has changed since it was verified.
type fileID struct {
	size  int64
	mtime time.Time
}

func identify(f *os.File) (fileID, error) {
	info, err := f.Stat()
	if err != nil {
		return fileID{}, err
	}
	return fileID{size: info.Size(), mtime: info.ModTime()}, nil
}
