// Package integrity defines the error for damaged files, and adds checksums to
// files and records. The checksums detect accidents, not tampering.
package integrity

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"syscall"

	"github.com/covey-dev/covey/internal/fsync"
)

// ErrDamaged is wrapped by every error about a file that does not hold what was written
// to it. The error's text names the file.
var ErrDamaged = errors.New("damaged")

// Damaged returns an error that names path and wraps ErrDamaged.
func Damaged(path, format string, args ...any) error {
	return fmt.Errorf("%s is %w: %w", path, ErrDamaged, fmt.Errorf(format, args...))
}

// ReadError classifies a failure to read a file that must exist. A lack of permissions,
// descriptors or memory says nothing about the file. Any other failure is damage.
func ReadError(path string, err error) error {
	for _, other := range []error{nil, ErrDamaged, fs.ErrPermission, fs.ErrClosed, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		if errors.Is(err, other) {
			return err
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fs.ErrNotExist // do not repeat the path
	}
	return Damaged(path, "%w", err)
}

// Sum continues the CRC-32C checksum sum over data.
func Sum(sum uint32, data []byte) uint32 {
	return crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), data)
}

// The trailer is a line of text, so that tools can still read a PEM file.
const (
	trailerFormat = "# crc32c %08x\n"
	trailerSize   = len("# crc32c 01234567\n")
)

// Seal appends a checksum to data.
func Seal(data []byte) []byte { return fmt.Appendf(data, trailerFormat, Sum(0, data)) }

// Unseal removes the checksum that Seal appended, and reports whether it matches.
func Unseal(sealed []byte) (data []byte, ok bool) {
	n := len(sealed) - trailerSize
	if n < 0 || !bytes.Equal(sealed[n:], fmt.Appendf(nil, trailerFormat, Sum(0, sealed[:n]))) {
		return nil, false
	}
	return sealed[:n], true
}

// WriteFile atomically replaces a file with data and its checksum.
func WriteFile(path string, data []byte) error { return fsync.WriteFile(path, Seal(data)) }

// ReadFile reads a file written by WriteFile. If the file is missing, the error wraps
// both ErrDamaged and fs.ErrNotExist.
func ReadFile(path string) ([]byte, error) {
	sealed, err := os.ReadFile(path)
	if err != nil {
		return nil, ReadError(path, err)
	}
	data, ok := Unseal(sealed)
	if !ok {
		return nil, Damaged(path, "checksum mismatch")
	}
	return data, nil
}

// AsidePath returns an unused name under which to keep a damaged file or directory.
func AsidePath(path string) string {
	for n := 1; ; n++ {
		aside := fmt.Sprintf("%s.damaged-%d", path, n)
		if _, err := os.Lstat(aside); err != nil {
			return aside
		}
	}
}
