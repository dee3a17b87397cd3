package integrity

import (
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/covey-dev/covey/internal/fsync"
)

// WriteStream is WriteFile for content that is too large to hold in memory.
func WriteStream(path string, write func(io.Writer) error) error {
	return fsync.Replace(path, func(w io.Writer) error {
		sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
		if err := write(io.MultiWriter(w, sum)); err != nil {
			return err
		}
		_, err := fmt.Fprintf(w, trailerFormat, sum.Sum32())
		return err
	})
}

// ReadStream is ReadFile for such content. It verifies the whole file before it calls read,
// whose error it returns.
func ReadStream(path string, read func(content *io.SectionReader) error) error {
	f, err := os.Open(path)
	if err != nil {
		return ReadError(path, err)
	}
	defer f.Close() // read only
	info, err := f.Stat()
	if err != nil {
		return ReadError(path, err)
	}
	size := max(info.Size()-int64(trailerSize), 0)
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	if _, err := io.CopyN(sum, f, size); err != nil {
		return ReadError(path, err)
	}
	var trailer [trailerSize]byte
	if _, err := io.ReadFull(f, trailer[:]); err != nil {
		return ReadError(path, err)
	}
	if string(trailer[:]) != fmt.Sprintf(trailerFormat, sum.Sum32()) {
		return Damaged(path, "checksum mismatch")
	}
	return read(io.NewSectionReader(f, 0, size))
}
