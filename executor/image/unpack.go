package image

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/archive"
)

const (
	// An entry named .wh.NAME deletes NAME from the lower layers. One named opaqueName
	// deletes all their entries in its directory.
	whiteoutPrefix = ".wh."
	opaqueName     = ".wh..wh..opq"

	// blockSize is the disk space that each entry is assumed to take besides its content.
	blockSize = 4 << 10
	// reserveStep is how many bytes may be written between two looks at the free space.
	reserveStep = 4 << 20
)

// limits are constants, except in tests.
type limits struct {
	bytes, entries int64 // of an unpacked image
	remembered     int64 // directories and whiteouts of a layer, which are held in memory
	steps          int64 // lookups for a layer, which links could multiply
	unusedBytes    int64 // of the layers that no instance is using
	unusedLayers   int   // their number, or 0 for any
}

// defaultLimits allows images as large as Lambda does.
func defaultLimits() limits {
	return limits{bytes: 10 << 30, entries: 1_000_000, remembered: 200_000, steps: 30_000_000, unusedBytes: 10 << 30}
}

// stack describes the layers below the one that is being unpacked.
type stack struct {
	dirs           []string // names in the store, topmost first
	bytes, entries int64
}

// unpacker turns one archive into a directory for overlayfs.
//
// It resolves every path itself (see tree.go), so the paths that it gives to the kernel
// pass through real directories only. Nothing else writes to those directories. As a second
// defense, it creates and removes entries through an [os.Root] where that has a method.
type unpacker struct {
	store *Store
	dir   string // empty at first
	below stack
	layer *layer // receives the results

	root                        *os.Root // of dir
	top                         *directory
	buf                         []byte
	reserved, remembered, steps int64
}

// unpack extracts a blob and checks its digest. After an error, the caller removes u.dir.
func (u *unpacker) unpack(ctx context.Context, blob io.ReaderAt, digest string) (err error) {
	if u.root, err = os.OpenRoot(u.dir); err != nil {
		return err
	}
	defer u.root.Close() // read only
	u.top = &directory{path: ".", lowers: u.below.dirs, made: true, attrs: attrs{mode: 0o755}}
	u.buf = make([]byte, 128<<10)
	sum := sha256.New()
	raw := &boundedReader{ctx, io.TeeReader(io.NewSectionReader(blob, 0, math.MaxInt64), sum), math.MaxInt64}
	err = u.extract(ctx, raw)
	if _, local := errors.AsType[syscall.Errno](err); local {
		return err
	}
	// Blame the image only if this node's copy of it is intact.
	if _, err := io.Copy(io.Discard, raw); err != nil {
		return err
	}
	if got := fmt.Sprintf("sha256:%x", sum.Sum(nil)); got != digest {
		return fmt.Errorf("this node's copy is damaged: it has the digest %s", got)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

// extract applies all entries. An error is the node's fault if it wraps an errno.
func (u *unpacker) extract(ctx context.Context, blob io.Reader) error {
	decompressed, err := archive.Decompress(blob)
	if err != nil {
		return err
	}
	defer decompressed.Close() // read only
	sum := sha256.New()
	// Headers and padding take no disk space, but they take time.
	plain := &boundedReader{ctx, io.TeeReader(decompressed, sum), u.store.limits.bytes - u.below.bytes + 1<<20}
	entries := tar.NewReader(plain)
	for {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read it as a plain, gzip or zstd tar archive: %w", err)
		}
		// Holes in a sparse file are not read from plain, so check ctx here too.
		if err := u.apply(h, &boundedReader{ctx, entries, math.MaxInt64}); err != nil {
			return fmt.Errorf("entry %.200q: %w", h.Name, err)
		}
	}
	if _, err := io.Copy(io.Discard, plain); err != nil {
		return err
	}
	u.layer.DiffID = fmt.Sprintf("sha256:%x", sum.Sum(nil))
	u.layer.Opaque = u.top.opaque
	return u.finish(u.top)
}

// apply adds one entry. It replaces an earlier entry of the same name.
func (u *unpacker) apply(h *tar.Header, content io.Reader) error {
	if err := u.charge(h.Size); err != nil || h.Typeflag == tar.TypeXGlobalHeader {
		return err
	}
	parent, name, err := split(h.Name)
	if err != nil {
		return err
	}
	if name == "." {
		if h.Typeflag != tar.TypeDir {
			return errors.New("the root must be a directory")
		}
		u.top.attrs = headerAttrs(h)
		return nil
	}
	if strings.HasPrefix(name, whiteoutPrefix) {
		return u.whiteout(parent, name)
	}
	d, err := u.resolve(parent, true)
	if err != nil {
		return err
	}
	if err := errors.Join(d.checkName(name), u.make(d)); err != nil {
		return err
	}
	target := path.Join(d.path, name)
	switch h.Typeflag {
	case tar.TypeDir:
		return u.mkdir(d, name, headerAttrs(h))
	case tar.TypeLink:
		return u.link(d, name, h.Linkname)
	case tar.TypeChar, tar.TypeBlock: // the sandbox has its own /dev
		if err := u.unlink(d, name); err != nil {
			return err
		}
		return u.hide(d, name)
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
		err = u.replace(d, name, func() error { return u.write(target, content) })
	case tar.TypeSymlink:
		if h.Linkname == "" || len(h.Linkname) > maxPath {
			return errors.New("the link's target is empty or too long")
		}
		err = u.replace(d, name, func() error { return u.root.Symlink(h.Linkname, target) })
	case tar.TypeFifo:
		err = u.replace(d, name, func() error { return unix.Mkfifo(filepath.Join(u.dir, target), 0o600) })
	default:
		return fmt.Errorf("unknown type %q", h.Typeflag)
	}
	if err != nil {
		return err
	}
	return u.setAttrs(target, h.Typeflag, headerAttrs(h))
}

// split returns the directory and the last element of a name in an archive.
func split(name string) (parent, base string, err error) {
	name = path.Clean(strings.TrimLeft(name, "/"))
	if name == ".." || strings.HasPrefix(name, "../") {
		return "", "", errors.New("the path leaves the image's root")
	}
	return path.Dir(name), path.Base(name), nil
}

// charge accounts for an entry before it is written.
func (u *unpacker) charge(size int64) error {
	l := u.layer
	limit := u.store.limits
	l.Entries++
	if u.below.entries+l.Entries > limit.entries {
		return fmt.Errorf("the image has more than %d files", limit.entries)
	}
	size = max(size, 0)
	if size > limit.bytes-u.below.bytes-l.Bytes-blockSize {
		return fmt.Errorf("the image unpacks to more than %d MiB", limit.bytes>>20)
	}
	taken := l.space()
	l.Inodes++
	l.Bytes += size + blockSize
	if l.Bytes <= u.reserved {
		return nil
	}
	u.reserved = l.Bytes + reserveStep
	return u.store.reserve(l, taken, Space{Bytes: u.reserved - taken.Bytes, Inodes: 1})
}

// replace calls create to add an entry that is not a directory.
func (u *unpacker) replace(d *directory, name string, create func() error) error {
	delete(d.children, name)
	if err := create(); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := u.unlink(d, name); err != nil {
		return err
	}
	return create()
}

// unlink removes what this layer has under a name.
func (u *unpacker) unlink(d *directory, name string) error {
	delete(d.children, name)
	return u.root.RemoveAll(path.Join(d.path, name))
}

func (u *unpacker) write(target string, content io.Reader) error {
	f, err := u.root.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, content, u.buf) // f's ReadFrom would allocate a buffer per file
	return errors.Join(err, f.Close())
}

// link adds a hard link to a file of this layer or a lower one. It ignores the entry's
// attributes, which would change that file.
func (u *unpacker) link(d *directory, name, to string) error {
	parent, base, err := split(to)
	if err != nil {
		return err
	}
	from, err := u.resolve(parent, false)
	if err != nil {
		return err
	}
	var source found
	if from != nil && base != "." {
		if source, err = u.lookup(from, base); err != nil {
			return err
		}
	}
	if source.file != "" {
		err = u.replace(d, name, func() error {
			target := path.Join(d.path, name)
			err := unix.Linkat(unix.AT_FDCWD, source.file, unix.AT_FDCWD, filepath.Join(u.dir, target), 0)
			if errors.Is(err, unix.EMLINK) { // another image can use up the links of a shared file
				return u.copy(source.file, target)
			}
			return err
		})
	}
	// The source is gone if the link has replaced it.
	if source.file == "" || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("hard link to %.200q, which is not a file in the image", to)
	}
	return err
}

// copy adds a copy of a regular file.
func (u *unpacker) copy(source, target string) error {
	info, err := os.Lstat(source)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return unix.EMLINK
	}
	if err := u.charge(info.Size()); err != nil {
		return err
	}
	f, err := os.Open(source)
	if err != nil {
		return err
	}
	defer f.Close() // read only
	if err := u.write(target, f); err != nil {
		return err
	}
	return u.setAttrs(target, tar.TypeReg, fileAttrs(info))
}

// boundedReader fails when its context ends or when it has read more than left bytes.
type boundedReader struct {
	ctx  context.Context
	r    io.Reader
	left int64
}

func (b *boundedReader) Read(p []byte) (int, error) {
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}
	if b.left < 0 {
		return 0, errors.New("the archive is larger than an image may be")
	}
	n, err := b.r.Read(p)
	b.left -= int64(n)
	return n, err
}
