package blob

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// freeBytes returns the space available to unprivileged users.
func freeBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("stat file system of %s: %w", dir, err)
	}
	return int64(st.Bavail) * st.Bsize, nil
}

// dropCache evicts f from the page cache, so that a scrub reads from disk.
func dropCache(f *os.File) {
	conn, err := f.SyscallConn()
	if err != nil {
		return
	}
	_ = conn.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) })
}
