package cli

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// journalFile has a line with the folder's mapOrigin, and then a line with the fingerprint of each saved result.
	journalFile = ".covey-map"
	// partialFile holds a result until it is complete.
	partialFile = ".covey-partial"
)

// mapOrigin says what has made the results in a folder.
type mapOrigin struct {
	Run       string    `json:"run"`
	Function  string    `json:"function"`
	Qualifier string    `json:"qualifier,omitempty"`
	Version   uint64    `json:"version"`
	Created   time.Time `json:"created"`
	// Inputs says where the inputs are. The names of the results depend on that.
	Inputs string `json:"inputs"`
}

// mapFolder is the --out-dir of `covey map`. It holds the results of one version. A file counts as an input's
// result only if the journal has the fingerprint of both, so a crash at any moment can only cause a repeated call.
type mapFolder struct {
	dir, root string
	opts      client.MapOptions
	journal   *os.File
	origin    mapOrigin
	// earlier is nil if the folder had no results.
	earlier *mapOrigin
	saved   []uint64 // the journal's fingerprints, sorted
	// wanted has a hash of the path of each input's result. The goroutine that reads the inputs owns it until they end.
	wanted []uint64
}

// openMapFolder creates and locks the folder. It refuses one with results that the run cannot continue.
func openMapFolder(source *mapSource, opts client.MapOptions) (*mapFolder, error) {
	f := &mapFolder{dir: source.outDir, root: source.root, opts: opts, origin: mapOrigin{
		Run: opts.Run, Function: opts.Call.App + "/" + opts.Call.Function, Qualifier: opts.Call.Qualifier, Inputs: "lines",
	}}
	if f.root != "" {
		f.origin.Inputs = "files below " + f.root
	}
	if err := os.MkdirAll(f.dir, 0o777); err != nil {
		return nil, usagef("--out-dir: %w", err)
	}
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return nil, usagef("--out-dir: %w", err)
	}
	hasFiles := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != journalFile })
	if hasFiles {
		if err := f.readJournal(); err != nil {
			return nil, err
		}
	}
	f.journal, err = os.OpenFile(filepath.Join(f.dir, journalFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return nil, usagef("--out-dir: %w", err)
	}
	// Any other error means that the file system has no locks.
	if err := syscall.Flock(int(f.journal.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		f.close()
		return nil, usagef("another covey map is writing to %s; wait for it, or choose another folder", f.dir)
	}
	return f, nil
}

func (f *mapFolder) close() { _ = f.journal.Close() } // a lost fingerprint only repeats a call

func (f *mapFolder) readJournal() error {
	file, err := os.Open(filepath.Join(f.dir, journalFile))
	if err != nil {
		return usagef("%s has files that covey map did not write; choose another folder", f.dir)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Scan()
	f.earlier = new(mapOrigin)
	switch err := json.Unmarshal(lines.Bytes(), f.earlier); {
	case err != nil:
		return usagef("%s does not say which function and inputs its results belong to; choose another folder", file.Name())
	case !f.opts.Resume:
		return usagef("%s is not empty; choose another folder, or add --resume %s to make only the missing results", f.dir, f.earlier.Run)
	case f.earlier.Function != f.origin.Function:
		return usagef("%s has the results of the function %s; choose another folder", f.dir, f.earlier.Function)
	case f.earlier.Inputs != f.origin.Inputs:
		return usagef("%s has the results of %s, but these inputs are %s; name the same inputs, or choose another folder", f.dir, f.earlier.Inputs, f.origin.Inputs)
	}
	for lines.Scan() {
		if n, err := strconv.ParseUint(lines.Text(), 16, 64); err == nil { // a crash may have torn a line
			f.saved = append(f.saved, n)
		}
	}
	slices.Sort(f.saved)
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read %s: %w", file.Name(), err)
	}
	return nil
}

// version returns the version with which this run has begun to fill the folder, or 0.
func (f *mapFolder) version() uint64 {
	if f.earlier == nil || f.earlier.Run != f.origin.Run || f.earlier.Qualifier != f.origin.Qualifier {
		return 0
	}
	return f.earlier.Version
}

// claim dedicates an empty folder to a version, and refuses one with the results of another.
func (f *mapFolder) claim(v *wire.ResolvedVersion) error {
	switch {
	case f.earlier == nil:
	case f.earlier.Version != v.Number:
		return usagef("%s has the results of version %d, but this run would call version %d; choose another folder, or name %s:%[2]d",
			f.dir, f.earlier.Version, v.Number, f.origin.Function)
	case !f.earlier.Created.Equal(v.Created):
		return usagef("%s has the results of another cluster's %s; choose another folder", f.dir, f.origin.Function)
	default:
		return nil
	}
	f.origin.Version = v.Number
	f.origin.Created = v.Created
	if err := f.journal.Truncate(0); err != nil {
		return err
	}
	if err := json.NewEncoder(f.journal).Encode(f.origin); err != nil {
		return err
	}
	return f.journal.Sync()
}

// path returns where an input's result belongs: under its line's number, or its path below root.
func (f *mapFolder) path(name string, number uint32) string {
	if name == "" {
		return filepath.Join(f.dir, fmt.Sprintf("%06d", number))
	}
	absolute, _ := filepath.Abs(name) // commonFolder has found the working directory
	return filepath.Join(f.dir, absolute[len(f.root):])
}

// reuse notes that the run has an input, and reports whether the folder has its result.
func (f *mapFolder) reuse(in client.MapInput) bool {
	if f.earlier == nil {
		return false
	}
	path := f.path(in.Name, in.Number)
	f.wanted = append(f.wanted, shortHash([]byte(path)))
	result, err := os.ReadFile(path)
	if err != nil || in.Err != nil {
		return false
	}
	_, found := slices.BinarySearch(f.saved, resultFingerprint(f.opts.Digest(in), result))
	return found
}

// save writes a result, and returns its path. The file gets that name only when it is complete.
func (f *mapFolder) save(r client.MapResult) (string, error) {
	path := f.path(r.Name, r.Number)
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return "", err
	}
	partial := filepath.Join(filepath.Dir(path), partialFile)
	if err := os.WriteFile(partial, r.Body, 0o666); err != nil {
		return "", err
	}
	if _, err := fmt.Fprintf(f.journal, "%016x\n", resultFingerprint(r.Digest, r.Body)); err != nil {
		return "", err
	}
	return path, os.Rename(partial, path)
}

// discard removes the file of an input that has failed. It is the result of what that input was earlier.
func (f *mapFolder) discard(r client.MapResult) error {
	path := f.path(r.Name, r.Number)
	if info, err := os.Lstat(path); err == nil && !info.IsDir() {
		return os.Remove(path)
	}
	return nil
}

// checkLeftovers fails if, after a complete run, the folder has visible files that belong to none of its inputs.
func (f *mapFolder) checkLeftovers() error {
	if f.earlier == nil {
		return nil
	}
	slices.Sort(f.wanted)
	const maxNamed = 10
	var named []string
	count := 0
	top := f.dir + string(filepath.Separator) // this follows a link
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == top {
			return err
		}
		hidden := entry.Name()[0] == '.'
		if hidden && entry.IsDir() {
			return fs.SkipDir
		}
		if _, wanted := slices.BinarySearch(f.wanted, shortHash([]byte(path))); !wanted && !hidden && !entry.IsDir() {
			count++
			named = append(named, path)[:min(count, maxNamed)]
		}
		return nil
	})
	if err != nil || count == 0 {
		return err
	}
	return usagef("%s also has files that belong to none of these inputs (%d, beginning with %q); delete them, or choose another folder", f.dir, count, named)
}

func resultFingerprint(input [sha256.Size]byte, result []byte) uint64 {
	return shortHash(fmt.Appendf(input[:], "%x", sha256.Sum256(result)))
}

// shortHash keeps the journal of a million results within 8 MB of memory.
func shortHash(data []byte) uint64 {
	sum := sha256.Sum256(data)
	return binary.BigEndian.Uint64(sum[:])
}
