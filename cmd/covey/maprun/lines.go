package maprun

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/project"
)

// maxLine is the longest line or pipe that `covey map` reads, since it holds those in memory. A file may have any size.
const maxLine = 64 << 20

var errLineTooLong = fmt.Errorf("it is larger than %s; make it a file of its own", setting.Rounded(maxLine))

// hasExtension ignores case, as the programs that write ORDERS.JSONL do.
func hasExtension(path string, extensions ...string) bool {
	return slices.Contains(extensions, strings.ToLower(filepath.Ext(path)))
}

// IsJSONLines reports whether a file's name says that each of its lines is a JSON value.
func IsJSONLines(path string) bool { return hasExtension(path, ".jsonl", ".ndjson") }

// lineFiles reads files as one list of lines, which it numbers throughout. The path "-" is stdin.
type lineFiles struct {
	paths []string
	stdin io.Reader

	mu sync.Mutex
	// before has the number of lines that precede each file which has been opened.
	before []uint32
}

// count returns the number of inputs, or 0 if a file is a pipe. It refuses a file that is not text before any call is made.
func (l *lineFiles) count() (total int64, _ error) {
	known := true
	for _, path := range l.paths {
		err := l.withRegular(path, func(r io.Reader) error {
			known = known && r != nil
			if r == nil {
				return nil
			}
			_, err := eachLine(r, func(uint32, []byte, error) bool { total++; return true })
			return err
		})
		if err != nil {
			return 0, readError(path, err)
		}
	}
	if !known {
		return 0, nil
	}
	return total, nil
}

// withRegular passes use the rest of a regular file without consuming it, and nil for anything else.
func (l *lineFiles) withRegular(path string, use func(io.Reader) error) error {
	file, _ := l.stdin.(*os.File)
	if path != "-" {
		info, err := os.Stat(path)
		if err != nil {
			return err
		} else if !info.Mode().IsRegular() { // opening a named pipe would take its writer
			return use(nil)
		}
		if file, err = os.Open(path); err != nil {
			return err
		}
		defer file.Close()
	}
	info, err := file.Stat() // it fails for nil
	if err != nil || !info.Mode().IsRegular() {
		return use(nil)
	}
	offset, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	return use(io.NewSectionReader(file, offset, info.Size()-offset))
}

// each visits the lines of all files that are not blank, until visit returns false.
func (l *lineFiles) each(visit func(number uint32, line []byte, err error) bool) error {
	var before uint32
	for _, path := range l.paths {
		l.mu.Lock()
		l.before = append(l.before, before)
		l.mu.Unlock()
		more := true
		lines, err := l.eachIn(path, func(number uint32, line []byte, err error) bool {
			more = visit(before+number, line, err)
			return more
		})
		if err != nil {
			return readError(path, err)
		} else if !more {
			return nil
		}
		before += lines
	}
	return nil
}

func (l *lineFiles) eachIn(path string, visit func(number uint32, line []byte, err error) bool) (lines uint32, _ error) {
	if path == "-" {
		return eachLine(l.stdin, visit)
	}
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	return eachLine(file, visit)
}

// locate returns the file of an input and its line there. The file is "" unless there are several.
func (l *lineFiles) locate(number uint32) (path string, line uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next, _ := slices.BinarySearch(l.before, number)
	if len(l.paths) == 1 || next == 0 {
		return "", number
	}
	return l.paths[next-1], number - l.before[next-1]
}

func readError(path string, err error) error {
	if path == "-" {
		path = "standard input"
	}
	return project.Inputf("read %s: %w", path, err)
}

// eachLine visits the lines that are not blank, until visit returns false, and returns how many lines it has read.
// A line that is too long comes as an error.
func eachLine(r io.Reader, visit func(number uint32, line []byte, err error) bool) (number uint32, _ error) {
	lines := bufio.NewReaderSize(textfile.NewLineReader(r), 64<<10)
	for {
		var line []byte
		err := bufio.ErrBufferFull
		for errors.Is(err, bufio.ErrBufferFull) {
			var part []byte
			part, err = lines.ReadSlice('\n')
			if len(line) <= maxLine {
				line = append(line, part...)
			}
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return number, err
		} else if len(line) == 0 {
			return number, nil
		}
		number++
		more := true
		if len(line) > maxLine {
			more = visit(number, nil, errLineTooLong)
		} else if len(bytes.TrimSpace(line)) > 0 {
			more = visit(number, bytes.TrimSuffix(line, []byte("\n")), nil)
		}
		if err != nil || !more {
			return number, nil
		}
	}
}

// checkLine fails a line that should be JSON and is not.
func checkLine(in *client.MapInput) {
	if in.ContentType != "" && !IsJSONType(in.ContentType) {
		return
	}
	in.Body = bytes.TrimSpace(in.Body) // in other text, a tab may end an empty column
	if err := json.Unmarshal(in.Body, new(json.RawMessage)); err != nil {
		in.Err = fmt.Errorf("invalid JSON: %w; for lines of plain text, add --lines", err)
	}
}
