package sparse

import (
	"os"

	"golang.org/x/sys/unix"
)

// Punch frees the space of a part of f, which then reads as zeros. That part may be empty. If the
// file system cannot punch holes, the error matches errors.ErrUnsupported.
func Punch(f *os.File, offset, size int64) error {
	if size == 0 {
		return nil
	}
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, size)
}
