package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/covey-dev/covey/node/client"
)

// maxMapInput is the largest line or file that `covey map` reads. A cluster's own limit is usually lower.
const maxMapInput = 64 << 20

var errInputTooLarge = fmt.Errorf("it is larger than %s", size(maxMapInput))

// mapSource reads the inputs of `covey map`: either lines, or the files at and below paths.
type mapSource struct {
	*mapFlags
	lines io.Reader
	paths []string
	// root is the deepest folder that holds all paths.
	root  string
	close func()
	// folder is nil without outDir.
	folder *mapFolder

	// total is the number of inputs, or 0 while that is unknown. skipped counts those whose file is in outDir.
	total, skipped atomic.Int64
	// err is why the inputs ended early. Read it only after the stream is closed.
	err error
}

// openMapSource also counts the inputs, unless they come from a pipe.
func openMapSource(stdin io.Reader, paths []string, flags *mapFlags) (*mapSource, error) {
	s := &mapSource{mapFlags: flags, close: func() {}}
	switch {
	case len(paths) == 0 && terminal(stdin):
		return nil, usagef("there are no inputs; name files or a folder, or pipe lines of JSON to standard input")
	case len(paths) == 0, len(paths) == 1 && paths[0] == "-":
		s.lines = stdin
	case len(paths) == 1 && (filepath.Ext(paths[0]) == ".jsonl" || filepath.Ext(paths[0]) == ".ndjson"):
		file, err := os.Open(paths[0])
		if err != nil {
			return nil, usagef("read inputs: %w", err)
		}
		s.lines = file
		s.close = func() { _ = file.Close() }
	default:
		s.paths = paths
		var err error
		if s.root, err = commonFolder(paths); err != nil {
			return nil, usagef("read inputs: %w", err)
		}
		s.eachFile(func(string, error) bool { s.total.Add(1); return true })
	}
	if file, ok := s.lines.(*os.File); ok {
		s.total.Store(countLines(file))
	}
	return s, nil
}

// commonFolder returns the absolute path of the deepest folder that is or holds each of the paths.
func commonFolder(paths []string) (common string, _ error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if path, err = filepath.Abs(path); err != nil {
			return "", err
		}
		if !info.IsDir() {
			path = filepath.Dir(path)
		}
		if common == "" {
			common = path
		}
		for !strings.HasPrefix(path+"/", strings.TrimSuffix(common, "/")+"/") {
			common = filepath.Dir(common)
		}
	}
	return common, nil
}

// countLines returns the inputs in the rest of a regular file without consuming them, or else 0.
func countLines(file *os.File) (n int64) {
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	offset, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0
	}
	_ = eachLine(io.NewSectionReader(file, offset, info.Size()-offset), func(uint32, []byte, error) bool { n++; return true }) // the real pass reports it
	return n
}

// stream sends the inputs until they or ctx end.
func (s *mapSource) stream(ctx context.Context) <-chan client.MapInput {
	inputs := make(chan client.MapInput)
	var read int64
	send := func(in client.MapInput, load func(*client.MapInput)) bool {
		read++
		if in.Err == nil {
			load(&in)
		}
		if s.folder != nil && s.folder.reuse(in) {
			s.skipped.Add(1)
			return true
		}
		select {
		case inputs <- in:
			return true
		case <-ctx.Done():
			return false
		}
	}
	// Nothing waits for this goroutine after an interrupt, because a read of standard input cannot be cancelled.
	go func() {
		defer close(inputs)
		if s.lines == nil {
			s.eachFile(func(path string, err error) bool { return send(client.MapInput{Name: path, Err: err}, s.loadFile) })
		} else {
			s.err = eachLine(s.lines, func(number uint32, line []byte, err error) bool {
				return send(client.MapInput{Number: number, Body: line, ContentType: s.contentType, Err: err}, checkLine)
			})
		}
		if ctx.Err() == nil {
			s.total.Store(read)
		}
	}()
	return inputs
}

// eachLine visits the lines that are not blank, until visit returns false. A line that is too long comes as an error.
func eachLine(r io.Reader, visit func(number uint32, line []byte, err error) bool) error {
	lines := bufio.NewReaderSize(r, 64<<10)
	for number := uint32(1); ; number++ {
		var line []byte
		err := bufio.ErrBufferFull
		for errors.Is(err, bufio.ErrBufferFull) {
			var part []byte
			part, err = lines.ReadSlice('\n')
			if len(line) <= maxMapInput {
				line = append(line, part...)
			}
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read line %d: %w", number, err)
		}
		if number == 1 {
			line = bytes.TrimPrefix(line, []byte("\ufeff")) // programs on Windows write a byte order mark
		}
		more := true
		if len(line) > maxMapInput {
			more = visit(number, nil, errInputTooLarge)
		} else if len(bytes.TrimSpace(line)) > 0 {
			more = visit(number, bytes.TrimRight(line, "\r\n"), nil)
		}
		if err != nil || !more {
			return nil
		}
	}
}

// checkLine fails a line that should be JSON and is not.
func checkLine(in *client.MapInput) {
	if in.ContentType != "" && !isJSONType(in.ContentType) {
		return
	}
	in.Body = bytes.TrimSpace(in.Body) // in other text, a tab may end an empty column
	if err := json.Unmarshal(in.Body, new(json.RawMessage)); err != nil {
		in.Err = fmt.Errorf("invalid JSON: %w", err)
	}
}

func isJSONType(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	return strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}

// eachFile visits the files at and below the paths, until visit returns false. Below a path it follows
// links only to files, and skips hidden names and the folder of results.
func (s *mapSource) eachFile(visit func(path string, err error) bool) {
	more := true
	for _, top := range s.paths {
		if info, err := os.Stat(top); err != nil || !info.IsDir() {
			more = more && visit(filepath.Clean(top), err)
			continue
		}
		top += string(filepath.Separator)                                                 // this follows a link
		_ = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error { // visit gets the errors
			switch {
			case !more:
				return fs.SkipAll
			case err != nil:
				more = visit(path, err)
			case path == top:
			case entry.IsDir() && (entry.Name()[0] == '.' || sameFile(path, s.outDir)):
				return fs.SkipDir
			case entry.Name()[0] != '.' && s.isInput(path, entry):
				more = visit(path, nil)
			}
			return nil
		})
	}
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// isInput reports whether an entry is a regular file or a link. A broken link fails as an input, and
// so does one to a folder, whose files would otherwise be missed.
func (s *mapSource) isInput(path string, entry fs.DirEntry) bool {
	if entry.Type()&fs.ModeSymlink == 0 {
		return entry.Type().IsRegular()
	}
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		return !sameFile(path, s.outDir) && !slices.ContainsFunc(s.paths, func(named string) bool { return sameFile(path, named) })
	}
	return err != nil || info.Mode().IsRegular()
}

// loadFile reads an input's file. Its media type is that of `covey invoke --file`.
func (s *mapSource) loadFile(in *client.MapInput) {
	in.ContentType = s.contentType
	if in.ContentType == "" && !strings.HasSuffix(in.Name, ".json") {
		in.ContentType = "application/octet-stream"
	}
	switch info, err := os.Stat(in.Name); {
	case err == nil && info.IsDir():
		in.Err = errors.New("it is a link to a folder; to follow it, name it as a PATH too")
	case err == nil && info.Size() > maxMapInput:
		in.Err = errInputTooLarge
	default:
		in.Body, in.Err = os.ReadFile(in.Name)
	}
}
