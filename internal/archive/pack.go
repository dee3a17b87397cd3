package archive

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/flate"
)

// level is the deflate level. Changing it changes every digest.
const level = 6

// epoch is the timestamp of every entry, the earliest that zip supports.
var epoch = time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)

// Options selects the files to pack. The zero value applies only the default
// exclusions.
type Options struct {
	// Include lists patterns to pack. Empty includes everything. A matching directory
	// is included recursively.
	Include []string
	// Exclude lists patterns to omit. They apply after the defaults and the ignore
	// file. A leading '!' negates a pattern.
	Exclude []string
	// Limits default to DefaultLimits.
	Limits Limits
}

// File is a regular file or symbolic link.
type File struct {
	// Name is the path relative to the root.
	Name string
	// Exec reports whether any execute bit is set.
	Exec bool
	// Link is the target of a symbolic link, and empty for a file.
	Link string
	Size int64
}

// Pack writes root as a zip file, omitting empty directories. Symbolic links are
// preserved and must point inside root. Limits are checked before anything is written.
func Pack(w io.Writer, root fs.FS, opts Options) error {
	files, err := List(root, opts)
	if err != nil {
		return err
	}
	zw := newWriter(w)
	for _, e := range files {
		if err := zw.add(root, e); err != nil {
			return fmt.Errorf("pack %s: %w", e.Name, err)
		}
	}
	return zw.Close()
}

// PackFile writes a zip of one file with the given name.
func PackFile(w io.Writer, name string, content io.Reader, exec bool) error {
	zw := newWriter(w)
	err := zw.write(File{Name: name, Exec: exec}, content)
	if err != nil {
		return fmt.Errorf("pack %s: %w", name, err)
	}
	return zw.Close()
}

// List returns the files that Pack would include, sorted by name, or the error that it
// would fail with.
func List(root fs.FS, opts Options) ([]File, error) {
	ignore, include, err := opts.patterns(root)
	if err != nil {
		return nil, err
	}
	var files []File
	links := map[string]string{}
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == ".":
			return nil
		case ignore.ignored(name, d.IsDir()):
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		case d.IsDir(), len(include) > 0 && !include.covers(name):
			return nil
		}
		e, err := describe(root, name, d)
		if err != nil {
			return err
		}
		if e.Link != "" {
			links[name] = e.Link
		}
		files = append(files, e)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read directory: %w", err)
	}
	var errs []error
	for _, e := range files {
		if e.Link != "" {
			errs = append(errs, checkLink(links, e.Name))
		}
	}
	slices.SortFunc(files, func(a, b File) int { return strings.Compare(a.Name, b.Name) })
	errs = append(errs, opts.check(files))
	return files, errors.Join(errs...)
}

// patterns parses the options and the ignore file.
func (o Options) patterns(root fs.FS) (ignore, include patterns, err error) {
	lines := slices.Clone(alwaysIgnored)
	text, err := fs.ReadFile(root, IgnoreFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("read %s: %w", IgnoreFile, err)
	}
	lines = append(lines, strings.Split(string(text), "\n")...)
	if ignore, err = parsePatterns(append(lines, o.Exclude...)); err != nil {
		return nil, nil, fmt.Errorf("exclude: %w", err)
	}
	if include, err = parsePatterns(o.Include); err != nil {
		return nil, nil, fmt.Errorf("include: %w", err)
	}
	return ignore, include, nil
}

// describe returns the File for a directory entry.
func describe(root fs.FS, name string, d fs.DirEntry) (File, error) {
	e := File{Name: name}
	if cleaned, err := clean(name); err != nil || cleaned != name {
		return e, errors.Join(err)
	}
	info, err := d.Info()
	if err != nil {
		return e, err
	}
	switch mode := info.Mode(); mode.Type() {
	case 0:
		e.Size, e.Exec = info.Size(), mode&0o111 != 0
		return e, nil
	case fs.ModeSymlink:
		e.Link, err = fs.ReadLink(root, name)
		return e, err
	default:
		return e, refuse(name, "is not a regular file, directory or link")
	}
}

// check enforces the limits. Its error lists the largest paths.
func (o Options) check(files []File) error {
	limits := o.Limits
	if limits == (Limits{}) {
		limits = DefaultLimits()
	}
	var total int64
	parts := map[string]int64{}
	for _, e := range files {
		total += e.Size
		parts[topLevels(e.Name)] += e.Size
	}
	err := limits.check(len(files), total)
	if err == nil {
		return nil
	}
	names := make([]string, 0, len(parts))
	for name := range parts {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int {
		if parts[a] != parts[b] {
			return int(min(max(parts[b]-parts[a], -1), 1))
		}
		return strings.Compare(a, b)
	})
	const maxShown = 3
	for i, name := range names[:min(len(names), maxShown)] {
		names[i] = name + " " + mebibytes(parts[name])
	}
	return fmt.Errorf("the directory has %w; largest paths: %s", err, strings.Join(names[:min(len(names), maxShown)], ", "))
}

// topLevels returns the first two elements of a path, a useful unit for a user to
// exclude.
func topLevels(name string) string {
	parts := strings.SplitN(name, "/", 3)
	return path.Join(parts[:min(len(parts), 2)]...)
}

// writer writes reproducible zip files.
type writer struct {
	*zip.Writer
	buffer []byte
}

func newWriter(w io.Writer) *writer {
	zw := &writer{zip.NewWriter(w), make([]byte, 64<<10)}
	zw.RegisterCompressor(zip.Deflate, func(w io.Writer) (io.WriteCloser, error) { return flate.NewWriter(w, level) })
	return zw
}

// add writes one file or link from root.
func (w *writer) add(root fs.FS, e File) error {
	if e.Link != "" {
		return w.write(e, strings.NewReader(e.Link))
	}
	f, err := root.Open(e.Name)
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	return w.write(e, f)
}

// write adds one entry. It feeds the compressor fixed-size blocks, so that the output
// does not depend on read sizes.
func (w *writer) write(e File, content io.Reader) error {
	h := &zip.FileHeader{Name: e.Name, Method: zip.Deflate, Modified: epoch}
	switch {
	case e.Link != "":
		h.SetMode(fs.ModeSymlink | 0o777)
		h.Method = zip.Store
	case e.Exec:
		h.SetMode(0o555)
	default:
		h.SetMode(0o444)
	}
	out, err := w.CreateHeader(h)
	if err != nil {
		return err
	}
	for {
		n, err := io.ReadFull(content, w.buffer)
		if n > 0 {
			if _, err := out.Write(w.buffer[:n]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
