package raftlog

import (
	"os"

	"golang.org/x/sys/unix"
)

// FreeSpace returns the bytes available to unprivileged users on dir's file system.
func FreeSpace(dir string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return int64(st.Bavail) * st.Bsize, nil
}

// reserveBlocks allocates a file's blocks without writing them.
func reserveBlocks(f *os.File, size int64) error {
	return unix.Fallocate(int(f.Fd()), 0, 0, size)
}

// Preallocate takes the space for what will be appended to an empty file, if the file system can.
func Preallocate(f *os.File, size int64) {
	_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size) // the writes report a full disk
}
