package runtimes

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/covey-dev/covey/executor/image"
)

// A preparation may produce outputFactor times the size of its code, which its app's quota counts, and
// some more for the runtime's own libraries. Machine code from WebAssembly and Java's class data
// are the largest outputs. Java's include the JDK's classes.
const (
	outputFactor               = 16
	outputExtra, compilerExtra = 4 << 20, 128 << 20
	extraInodes                = 1000
)

const (
	// maxOutputName keeps the paths in the store well below PATH_MAX.
	maxOutputName = 2048
	// entryBytes is the disk space that a file or directory takes besides its content.
	entryBytes = 4 << 10
)

// output copies what a preparation has produced to the data disk, where no such process may write
// by itself. It keeps only regular files, and makes them read-only.
type output struct {
	dir          string
	limit, taken image.Space
	reserve      func(image.Space) error
}

// newOutput returns the output for code of the given size. compiles is true for WebAssembly, Java and .NET.
func newOutput(dir string, code image.Space, compiles bool, reserve func(image.Space) error) *output {
	extra := int64(outputExtra)
	if compiles {
		extra = compilerExtra
	}
	limit := image.Space{Bytes: min(outputFactor*code.Bytes+extra, prepareMemory), Inodes: 2*code.Inodes + extraInodes}
	return &output{dir: dir, limit: limit, reserve: reserve}
}

// copyTree copies the files of a process that has exited.
func (o *output) copyTree(ctx context.Context, from fs.FS) error {
	return fs.WalkDir(from, ".", func(name string, d fs.DirEntry, err error) error {
		if err := errors.Join(err, ctx.Err(), checkOutputName(name)); err != nil {
			return err
		}
		if d.IsDir() {
			return o.addDir(name)
		}
		if !d.Type().IsRegular() {
			return nil
		}
		file, err := from.Open(name)
		if err != nil {
			return err
		}
		defer file.Close() // read only
		info, err := file.Stat()
		if err != nil {
			return err
		}
		return o.addFile(name, info, file)
	})
}

// copyTar copies the files of an archive.
func (o *output) copyTar(from io.Reader) error {
	entries := tar.NewReader(from)
	for {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the compiler's output: %w", err)
		}
		if err := checkOutputName(h.Name); err != nil {
			return err
		}
		if err := o.addFile(h.Name, h.FileInfo(), entries); err != nil {
			return err
		}
	}
}

func checkOutputName(name string) error {
	if len(name) > maxOutputName || !filepath.IsLocal(name) {
		return fmt.Errorf("the output's path %.100q is too long, or leads outside", name)
	}
	return nil
}

// addFile counts the whole size of a sparse file or a hard link, because its copy is neither.
func (o *output) addFile(name string, info fs.FileInfo, content io.Reader) error {
	if err := o.addDir(path.Dir(name)); err != nil {
		return err
	}
	if err := o.take(info.Size()); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(o.dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o444)
	if err != nil {
		return err
	}
	_, err = io.CopyN(file, content, info.Size())
	// Java's class data is valid only while its jars keep their times.
	return errors.Join(err, file.Close(), os.Chtimes(file.Name(), info.ModTime(), info.ModTime()))
}

// addDir creates a directory and its parents, unless they exist.
func (o *output) addDir(name string) error {
	dir := filepath.Join(o.dir, name)
	if name == "." || isDir(dir) {
		return nil
	}
	if err := o.addDir(path.Dir(name)); err != nil {
		return err
	}
	if err := o.take(0); err != nil {
		return err
	}
	return os.Mkdir(dir, 0o755)
}

// take accounts for one more entry before it is written.
func (o *output) take(size int64) error {
	more := image.Space{Bytes: min(size, o.limit.Bytes) + entryBytes, Inodes: 1}
	o.taken = o.taken.Plus(more)
	if !o.taken.Within(o.limit) {
		return fmt.Errorf("the output exceeds %d MiB or %d files", o.limit.Bytes>>20, o.limit.Inodes)
	}
	return o.reserve(more)
}
