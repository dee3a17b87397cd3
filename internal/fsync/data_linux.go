package fsync

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Data flushes a file's content and size, but not its times. Unlike [os.File.Sync], it need not
// wait for the file system's journal if the writes have only replaced existing bytes.
func Data(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
