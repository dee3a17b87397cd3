package archive

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
)

// entryBytes is the disk space that a file or a directory takes besides its content.
const entryBytes = 4 << 10

// UnpackedSize estimates the disk space of the files in a zip or in an image's layer. It stops
// counting beyond limit, and at damage, where unpacking stops too. Other content has size 0.
func UnpackedSize(ctx context.Context, r io.ReaderAt, size int64, limit uint64) (uint64, error) {
	t := &tally{limit: min(limit, 1<<62)}
	// The same bytes can be valid in both formats.
	err := errors.Join(t.addZip(r, size), t.addTar(ctx, io.NewSectionReader(r, 0, size)))
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return 0, err
	}
	return t.bytes, ctx.Err()
}

// SizeOf returns what [UnpackedSize] would for a zip of files.
func SizeOf(files []File) uint64 {
	t := &tally{limit: 1 << 62}
	for _, f := range files {
		t.add(f.Name, uint64(f.Size)+uint64(len(f.Link)))
	}
	return t.bytes
}

// tally adds up the entries of an archive.
type tally struct {
	bytes, limit uint64
	previous     []string // the elements of the last entry's path
}

// add counts an entry, and those of its directories that the previous entry did not have.
func (t *tally) add(name string, size uint64) {
	parts := strings.Split(path.Clean("/" + name)[1:], "/")
	shared := 0
	for shared < min(len(parts)-1, len(t.previous)) && parts[shared] == t.previous[shared] {
		shared++
	}
	t.previous = parts
	if t.bytes <= t.limit {
		t.bytes += min(size, t.limit) + uint64(len(parts)-shared)*entryBytes
	}
}

func (t *tally) addZip(r io.ReaderAt, size int64) error {
	zr, err := Open(r, size, DefaultLimits())
	if err != nil {
		return err
	}
	for _, f := range zr.File {
		t.add(f.Name, f.UncompressedSize64)
	}
	return nil
}

func (t *tally) addTar(ctx context.Context, r io.Reader) error {
	plain, err := Decompress(r)
	if err != nil {
		return err
	}
	defer plain.Close() // read only
	// Extended headers take no disk space, but they take time.
	bounded := &io.LimitedReader{R: plain, N: int64(t.limit) + 1<<20}
	for entries := tar.NewReader(bounded); t.bytes <= t.limit && ctx.Err() == nil; {
		h, err := entries.Next()
		if bounded.N == 0 {
			t.bytes = t.limit + 1
		}
		if err != nil {
			return err
		}
		t.add(h.Name, uint64(max(h.Size, 0)))
	}
	return nil
}
