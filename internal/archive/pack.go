package archive

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/flate"
)

// Changing any of these changes digests.
const (
	// level is the deflate level.
	level = 6
	// A file of at least minProbed bytes is deflated only if probeBytes of it shrink.
	minProbed, probeBytes = 128 << 10, 16 << 10
	// maxDeflated is the size from which a file is stored as it is. Deflating PyTorch's libraries would take minutes.
	maxDeflated = 32 << 20
)

// epoch is the timestamp of every entry, the earliest that zip supports.
var epoch = time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)

// Options selects the files to pack. The zero value applies only the default
// exclusions.
type Options struct {
	// Include lists patterns to pack. Empty includes everything. A matching directory
	// is included recursively.
	Include []string
	// Exclude lists patterns to omit. They apply after the defaults and the ignore
	// files. A leading '!' negates a pattern.
	Exclude []string
	// Anywhere lets [List] return links that point outside, for a directory that is not packed.
	Anywhere bool
	// Project, if set, is a tree that has the packed directory at the path Dir. Its ignore files above that directory apply
	// to the files too, but cannot exclude the directory itself.
	Project fs.FS
	Dir     string
	// OnlyTopIgnoreFile disregards the ignore files in subfolders.
	OnlyTopIgnoreFile bool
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
// preserved and must point inside root. That is checked before anything is written.
func Pack(w io.Writer, root fs.FS, opts Options) error {
	files, err := List(root, opts)
	if err != nil {
		return err
	}
	zw := NewWriter(w)
	return errors.Join(zw.Add(root, files), zw.Close())
}

// PackFile writes a zip of one file with the given name.
func PackFile(w io.Writer, name string, content io.Reader, exec bool) error {
	zw := NewWriter(w)
	err := zw.AddContent(File{Name: name, Exec: exec}, content)
	if err != nil {
		return fmt.Errorf("pack %s: %w", name, err)
	}
	return zw.Close()
}

// List returns the files that Pack would include, sorted by name, or the error that it
// would fail with.
func List(root fs.FS, opts Options) ([]File, error) {
	ignores, err := opts.ignorer(root)
	if err != nil {
		return nil, err
	}
	include, err := parsePatterns(opts.Include)
	if err != nil {
		return nil, fmt.Errorf("include: %w", err)
	}
	var files []File
	links := map[string]string{}
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		switch ignored, err := ignores(name, d.IsDir()); {
		case err != nil:
			return err
		case ignored:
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
		if e.Link != "" && !opts.Anywhere {
			errs = append(errs, checkLink(links, e.Name))
		}
	}
	slices.SortFunc(files, func(a, b File) int { return strings.Compare(a.Name, b.Name) })
	return files, errors.Join(errs...)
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
		e.Size = info.Size()
		e.Exec = mode&0o111 != 0
		return e, nil
	case fs.ModeSymlink:
		e.Link, err = fs.ReadLink(root, name)
		return e, err
	default:
		return e, refuse(name, "is not a regular file, directory or link")
	}
}

// Writer writes a reproducible zip file. It is not safe for concurrent use.
type Writer struct {
	zip    *zip.Writer
	buffer []byte
	names  map[string]bool // of the entries so far
	prober *flate.Writer   // nil until it is needed
}

// NewWriter returns a Writer, which the caller must close.
func NewWriter(w io.Writer) *Writer {
	zw := &Writer{zip: zip.NewWriter(w), buffer: make([]byte, 64<<10), names: map[string]bool{}}
	compressor, _ := flate.NewWriter(nil, level) // the level is valid
	zw.zip.RegisterCompressor(zip.Deflate, func(w io.Writer) (io.WriteCloser, error) {
		compressor.Reset(w)
		return compressor, nil
	})
	return zw
}

// Close completes the zip file. It does not close the underlying writer.
func (w *Writer) Close() error { return w.zip.Close() }

// Add writes files and links from root.
func (w *Writer) Add(root fs.FS, files []File) error {
	for _, e := range files {
		if err := w.add(root, e); err != nil {
			return fmt.Errorf("pack %s: %w", e.Name, err)
		}
	}
	return nil
}

// Copy adds entries of other archives without recompressing them, unless their names are
// taken.
func (w *Writer) Copy(entries []*zip.File) error {
	for _, e := range entries {
		if w.names[e.Name] {
			continue
		}
		w.names[e.Name] = true
		if err := w.zip.Copy(e); err != nil {
			return err
		}
	}
	return nil
}

// add writes one file or link from root.
func (w *Writer) add(root fs.FS, e File) error {
	if e.Link != "" {
		return w.AddContent(e, strings.NewReader(e.Link))
	}
	f, err := root.Open(e.Name)
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	return w.AddContent(e, f)
}

// AddContent adds one entry. It feeds the compressor fixed-size blocks, so that the output
// does not depend on read sizes.
func (w *Writer) AddContent(e File, content io.Reader) error {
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
	if !w.worthDeflating(content, e.Size) {
		h.Method = zip.Store
	}
	w.names[e.Name] = true
	out, err := w.zip.CreateHeader(h)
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

// worthDeflating is false for a huge file, and if a sample shrinks by less than an eighth, as weights and media do.
// The sample is from the middle, because such a file may start with a header of text.
func (w *Writer) worthDeflating(content io.Reader, size int64) bool {
	file, ok := content.(io.ReaderAt)
	if !ok || size < minProbed || size >= maxDeflated {
		return size < maxDeflated
	}
	sample := w.buffer[:probeBytes]
	if _, err := file.ReadAt(sample, size/2); err != nil {
		return true // reading the content reports it
	}
	if w.prober == nil {
		w.prober, _ = flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	}
	var packed bytes.Buffer
	w.prober.Reset(&packed)
	_, _ = w.prober.Write(sample) // a Buffer never fails
	_ = w.prober.Close()
	return packed.Len() < probeBytes-probeBytes/8
}

// Join writes one zip with the entries of several.
func Join(to io.Writer, parts ...io.ReadSeeker) error {
	w := NewWriter(to)
	for _, f := range parts {
		size, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return err
		}
		zr, err := Open(seeking{f}, size, DefaultLimits())
		if err != nil {
			return err
		} else if err := w.Copy(zr.File); err != nil {
			return err
		}
	}
	return w.Close()
}

// seeking is an io.ReaderAt for one goroutine.
type seeking struct{ io.ReadSeeker }

func (s seeking) ReadAt(p []byte, at int64) (int, error) {
	if _, err := s.Seek(at, io.SeekStart); err != nil {
		return 0, err
	}
	return io.ReadFull(s, p)
}
