package builder

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// This file keeps programs and archives in the build cache. A deploy works on links to them, or on copies,
// because another deploy may replace them at any time. Nothing changes such a file in place.

// keptDir returns the cache's directory for the latest result of a step, or "" if there is no cache.
func keptDir(step ...string) string {
	dir, _ := cached(step, func(dir string) error { return os.Mkdir(dir, 0o700) }) // without it, the step is repeated
	return dir
}

// keep makes file the only one in dir, under a name. If that fails, the next deploy repeats the work.
func keep(file, dir, name string) {
	if dir == "" {
		return
	}
	earlier, _ := os.ReadDir(dir)
	for _, e := range earlier {
		_ = os.Remove(filepath.Join(dir, e.Name()))
	}
	partial := filepath.Join(dir, rand.Text())
	if linkOrCopy(file, partial) == nil {
		_ = os.Rename(partial, filepath.Join(dir, name))
	}
}

// restore creates the file to from one that [keep] has put into dir, and reports whether it has.
func restore(dir, name, to string) bool {
	return dir != "" && linkOrCopy(filepath.Join(dir, name), to) == nil
}

// linkOrCopy creates the file to, which must not exist.
func linkOrCopy(from, to string) error {
	if os.Link(from, to) == nil {
		return nil
	}
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close() // read-only
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o700)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err = errors.Join(err, target.Close()); err != nil {
		_ = os.Remove(to) // the first error matters more
	}
	return err
}

// recordOf returns the cache's file for the digest of a content that id determines, or "" if there is no cache.
func recordOf(id string) string {
	dir := recordsDir()
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, fmt.Sprintf("%x", sha256.Sum256([]byte(id))))
}

// recall returns the digest that a record has for a file. It finds none if a crash has cut the file short.
func recall(record, file string) (blob wire.Blob, found bool) {
	text, _ := os.ReadFile(record) // a missing one does not parse
	info, err := os.Stat(file)
	if err != nil || json.Unmarshal(text, &blob) != nil || blob.Size != uint64(info.Size()) {
		return wire.Blob{}, false
	}
	_ = os.Chtimes(record, time.Time{}, time.Now()) // otherwise it expires early
	return blob, true
}

// hashInto returns a file's digest, and writes it to a record unless that is "".
func hashInto(record, file string, opts Options) (wire.Blob, error) {
	blob, err := HashFile(file)
	if err != nil || record == "" {
		return blob, err
	}
	text, _ := json.Marshal(blob) // it holds a string and a number
	remember(record, text)
	_, _ = once(opts.shared(), func() (bool, error) {
		pruneRecords(filepath.Dir(record), time.Now())
		return true, nil
	}, "prune")
	return blob, nil
}

// hashProgram returns the digest of a program that Go has just built. It reads the program only if its build ID is new.
func hashProgram(file string, opts Options) (wire.Blob, error) {
	id := buildID(file)
	if id == "" {
		return HashFile(file)
	}
	record := recordOf("program " + id)
	if blob, found := recall(record, file); found {
		return blob, nil
	}
	return hashInto(record, file, opts)
}

// buildID returns the note in which Go has recorded the hashes of a program's inputs and of its content, or "".
func buildID(file string) string {
	f, err := elf.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close() // read-only
	section := f.Section(".note.go.buildid")
	if section == nil {
		return ""
	}
	note, _ := section.Data()                // a short one has no hashes
	if bytes.Count(note, []byte("/")) != 3 { // GOFLAGS has set another ID
		return ""
	}
	return string(note)
}
