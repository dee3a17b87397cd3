package archive

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/klauspost/compress/flate"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/filetree"
)

// plan is a fully validated archive.
type plan struct {
	dirs  []string // parents first, excluding the root
	files []plannedFile
	links map[string]string
	bytes int64 // declared size; enforced again while writing
}

type plannedFile struct {
	name string
	exec bool
	from *zip.File
}

// Check validates an archive without writing anything. It misses errors that appear
// only during decompression, such as a bad checksum.
func Check(r io.ReaderAt, size int64, limits Limits) error {
	_, err := read(r, size, limits)
	return err
}

// Measure is like [Check], and returns the disk space and the inodes that the archive takes when it is unpacked.
func Measure(r *io.SectionReader, limits Limits) (bytes, inodes int64, _ error) {
	p, err := read(r, r.Size(), limits)
	if err != nil {
		return 0, 0, err
	}
	inodes = int64(len(p.dirs) + len(p.files) + len(p.links))
	return p.bytes + inodes*entryBytes, inodes, nil
}

// Unpack extracts an archive into dir, which must not exist.
// Directories and executables get mode 0755 and other files 0644, all owned by the current user.
// Nothing is synced. On any error, including cancellation, dir is removed.
//
// Errors caused by the archive wrap ErrNotZip, errdefs.ErrTooLarge or ErrRefused.
func Unpack(ctx context.Context, r io.ReaderAt, size int64, dir string, limits Limits) (err error) {
	p, err := read(r, size, limits)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("unpack: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, filetree.Remove(dir))
		}
	}()
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("unpack: %w", err)
	}
	defer root.Close()
	return p.write(ctx, root, limits)
}

// read opens an archive and checks it.
func read(r io.ReaderAt, size int64, limits Limits) (*plan, error) {
	zr, err := Open(r, size, limits)
	if err != nil {
		return nil, err
	}
	return newPlan(zr, limits)
}

// Open reads an archive's directory, if its size is plausible for limits.Files. It does not
// check the entries. Errors wrap ErrNotZip or errdefs.ErrTooLarge.
func Open(r io.ReaderAt, size int64, limits Limits) (*zip.Reader, error) {
	// zip.Reader loads the whole central directory into memory, so limit how much of it
	// can be read. The slack covers its search for the directory at the end of the file.
	bounded := &boundedReader{r: r, left: int64(limits.Files)*maxRecord + 1<<20, records: limits.Files + 4096}
	zr, err := zip.NewReader(bounded, size)
	switch {
	case bounded.exceeded():
		return nil, fmt.Errorf("the archive's directory is too long for %d files: %w", limits.Files, errdefs.ErrTooLarge)
	case errors.Is(err, zip.ErrInsecurePath):
		// newPlan's name check produces a better error.
	case err != nil:
		return nil, fmt.Errorf("read archive: %w: %w", err, ErrNotZip)
	}
	bounded.open = true
	zr.RegisterDecompressor(zip.Deflate, flate.NewReader)
	return zr, nil
}

// boundedReader limits the bytes and the directory records that are read until open is set.
// Bytes alone are too coarse, because a record of 46 bytes takes 250 in memory.
type boundedReader struct {
	r       io.ReaderAt
	left    int64
	records int
	open    bool
}

func (b *boundedReader) exceeded() bool { return b.left < 0 || b.records < 0 }

func (b *boundedReader) ReadAt(p []byte, at int64) (int, error) {
	n, err := b.r.ReadAt(p, at)
	if !b.open {
		b.left -= int64(len(p))
		b.records -= bytes.Count(p[:n], []byte("PK\x01\x02"))
		if b.exceeded() {
			return 0, errdefs.ErrTooLarge
		}
	}
	return n, err
}

// newPlan validates names, types and sizes, and rejects conflicting entries.
func newPlan(zr *zip.Reader, limits Limits) (*plan, error) {
	p := &plan{links: map[string]string{}}
	if err := limits.check(len(zr.File), 0); err != nil {
		return nil, fmt.Errorf("the archive has %w", err)
	}
	dirs := map[string]bool{".": true}
	taken := map[string]bool{}
	for _, f := range zr.File {
		if err := limits.check(len(dirs)-1, 0); err != nil { // one name can imply hundreds
			return nil, fmt.Errorf("the archive has at least %w", err)
		}
		name, err := clean(f.Name)
		if err != nil {
			return nil, err
		}
		mode := f.Mode()
		if mode.IsDir() {
			addDir(dirs, name)
			continue
		}
		if err := checkFile(f, mode); err != nil {
			return nil, err
		}
		if taken[name] || name == "." {
			return nil, refuse(f.Name, "is in the archive twice")
		}
		taken[name] = true
		addDir(dirs, path.Dir(name))
		p.bytes += int64(f.UncompressedSize64)
		if f.UncompressedSize64 > uint64(limits.Bytes) || p.bytes > limits.Bytes {
			return nil, fmt.Errorf("the archive has more than %s unpacked: %w", mebibytes(limits.Bytes), errdefs.ErrTooLarge)
		}
		if mode.Type() == fs.ModeSymlink {
			if p.links[name], err = readLink(f); err != nil {
				return nil, err
			}
			continue
		}
		p.files = append(p.files, plannedFile{name, executable(f, mode), f})
	}
	return p, p.finish(dirs, taken, limits)
}

// checkFile rejects special files and unsupported encodings.
func checkFile(f *zip.File, mode fs.FileMode) error {
	const encrypted = 1
	switch {
	case mode.Type() != 0 && mode.Type() != fs.ModeSymlink:
		return refuse(f.Name, "is not a regular file, directory or link")
	case f.Flags&encrypted != 0:
		return refuse(f.Name, "is encrypted")
	case f.Method != zip.Store && f.Method != zip.Deflate:
		return refuse(f.Name, "uses unsupported compression method %d: use deflate", f.Method)
	}
	return nil
}

// executable reports whether a file gets mode 0555. If the archive has no Unix modes,
// every file does, so that programs stay runnable.
func executable(f *zip.File, mode fs.FileMode) bool {
	const unix, macOS = 3, 19
	if system := f.CreatorVersion >> 8; system != unix && system != macOS || f.ExternalAttrs>>16 == 0 {
		return true
	}
	return mode&0o111 != 0
}

// addDir records a directory and its parents.
func addDir(dirs map[string]bool, name string) {
	for ; !dirs[name]; name = path.Dir(name) {
		dirs[name] = true
	}
}

// readLink returns a link's target.
func readLink(f *zip.File) (string, error) {
	if f.UncompressedSize64 > maxLink {
		return "", refuse(f.Name, "is a link longer than %d bytes", maxLink)
	}
	r, err := f.Open()
	if err != nil {
		return "", fmt.Errorf("read link %q: %w", f.Name, readError(err))
	}
	defer r.Close()
	target, err := io.ReadAll(io.LimitReader(r, maxLink+1))
	if err != nil {
		return "", fmt.Errorf("read link %q: %w", f.Name, readError(err))
	}
	return string(target), nil
}

// finish runs the checks that need all entries: file and directory conflicts, escaping
// links, and the total count.
func (p *plan) finish(dirs, taken map[string]bool, limits Limits) error {
	delete(dirs, ".")
	for name := range dirs {
		if taken[name] {
			return refuse(name, "is both a directory and a file or link")
		}
		p.dirs = append(p.dirs, name)
	}
	slices.Sort(p.dirs)
	if err := limits.check(len(dirs)+len(taken), p.bytes); err != nil {
		return fmt.Errorf("the archive has %w", err)
	}
	var errs []error
	for name := range p.links {
		errs = append(errs, checkLink(p.links, name))
	}
	return errors.Join(errs...)
}

// write extracts the archive. It creates links after all files, so that no file is
// written through one, and finally opens the directories to readers. They stay writable
// for their owner, who could not delete them otherwise.
func (p *plan) write(ctx context.Context, root *os.Root, limits Limits) error {
	for _, name := range p.dirs {
		if err := root.Mkdir(name, 0o700); err != nil {
			return fmt.Errorf("unpack: %w", err)
		}
	}
	left := limits.Bytes
	buffer := make([]byte, 128<<10)
	for _, f := range p.files {
		if err := f.write(ctx, root, &left, buffer); err != nil {
			return fmt.Errorf("unpack %q: %w", f.name, err)
		}
	}
	for name, target := range p.links {
		if err := root.Symlink(target, name); err != nil {
			return fmt.Errorf("unpack: %w", err)
		}
	}
	for _, name := range slices.Backward(append([]string{"."}, p.dirs...)) {
		if err := root.Chmod(name, 0o755); err != nil {
			return fmt.Errorf("unpack: %w", err)
		}
	}
	return nil
}

// write extracts one file. left is the remaining byte budget, because declared sizes
// cannot be trusted.
func (f plannedFile) write(ctx context.Context, root *os.Root, left *int64, buffer []byte) (err error) {
	in, err := f.from.Open()
	if err != nil {
		return readError(err)
	}
	defer in.Close()
	out, err := root.OpenFile(f.name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := in.Read(buffer)
		*left -= int64(n)
		if *left < 0 {
			return errdefs.ErrTooLarge
		}
		if _, err := out.Write(buffer[:n]); err != nil {
			return err
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return readError(err)
		}
	}
	mode := fs.FileMode(0o644)
	if f.exec {
		mode = 0o755
	}
	return out.Chmod(mode) // regardless of the umask
}

// readError marks a read error as ErrRefused, unless it came from the file system.
func readError(err error) error {
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return err
	}
	return fmt.Errorf("%w: %w", err, ErrRefused)
}
