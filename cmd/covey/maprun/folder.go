package maprun

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"unicode"

	"golang.org/x/sync/errgroup"
	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/project"
)

const (
	journalFile = ".covey-map"
	// syncsAtOnce lets the file system commit many results together.
	syncsAtOnce = 64
	// maxFileName is the longest name in a folder on the usual file systems, in bytes.
	maxFileName = 255
)

// outFolder is an --out-dir on this computer. It holds its own journal.
type outFolder struct {
	dir string
	// stems has the name that prepare has last accepted, and the earlier ones that it begins with.
	// Keys come in order, so no other can be the folder of a later one.
	stems []string

	mu       sync.Mutex
	unsynced []string // paths of results
	// spellings maps a name, as folds leave it, to the first result that has it, both as hashes.
	spellings map[uint64]uint64
	// folds remove the differences between names that the file system ignores.
	folds []func(string) string
}

var _ destination = (*outFolder)(nil)

// open creates the folder and its journal, unless it has files of another program.
func (f *outFolder) open() (_ *journal, hasResults bool, _ error) {
	if err := os.MkdirAll(f.dir, 0o777); err != nil {
		return nil, false, project.Inputf("--out-dir: %w", err)
	}
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return nil, false, project.Inputf("--out-dir: %w", err)
	}
	hasResults = slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), journalFile) })
	path := filepath.Join(f.dir, journalFile)
	if _, err := os.Stat(path); err != nil && hasResults {
		return nil, false, project.Inputf("%s has files that covey map did not write; choose another --out-dir", f.dir)
	}
	journal, err := openJournal(path, 0o666)
	if _, err := os.Lstat(f.locate(strings.ToUpper(journalFile))); err == nil {
		f.folds = []func(string) string{visible, norm.NFD.String, cases.Fold().String, norm.NFD.String} // Unicode's canonical caseless match
	} else if runtime.GOOS == "darwin" { // é may be one character or two
		f.folds = []func(string) string{norm.NFD.String}
	}
	f.spellings = map[uint64]uint64{}
	return journal, hasResults, err
}

func (f *outFolder) locate(name string) string { return filepath.Join(f.dir, name) }

// isResultName reports whether a name, which may be an object's key, is that of one file below the folder.
func isResultName(name string) bool {
	below := filepath.IsLocal(name) && filepath.Clean(name) == name && name != "."
	// Git runs the commands that a .git/config names, and some file systems ignore case, or have short names.
	unfit := slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool {
		return len(part) > maxFileName || strings.EqualFold(visible(part), ".git") || strings.EqualFold(visible(part), "git~1")
	})
	return below && !unfit && !strings.HasPrefix(strings.ToLower(visible(name)), journalFile)
}

// visible removes what some file systems ignore in a name (CVE-2014-9390): HFS+ some of Unicode's format characters,
// such as U+200C, and FAT the dots and spaces at its end.
func visible(name string) string {
	name = strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, name)
	return strings.TrimRight(name, ". ")
}

func (f *outFolder) prepare(name string, in *client.MapInput) {
	if in.Err != nil {
		return
	}
	if !f.claim(name) || !f.canCreate(name) {
		in.Err = fmt.Errorf("its result cannot be the file %q; use a bucket as --out-dir", name)
		return
	}
	f.stems = slices.DeleteFunc(f.stems, func(stem string) bool { return !strings.HasPrefix(name, stem) })
	f.stems = append(f.stems, name)
}

// claim reports whether a result may replace or remove the file of its name. That file must not lie behind a
// symbolic link, nor belong to a name that the file system takes for the same, and that has claimed it first.
func (f *outFolder) claim(name string) bool {
	// Git also takes a folder with HEAD, objects and refs for a repository, and runs the commands that its config names.
	if !isResultName(name) || f.fold(visible(filepath.Base(name))) == f.fold("HEAD") {
		return false
	}
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		if info, err := os.Lstat(f.locate(dir)); err == nil && !info.IsDir() {
			return false
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.folds == nil {
		return true
	}
	if !f.claimSpellingLocked(name, name) {
		return false
	}
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		if !f.claimSpellingLocked(dir, "/") { // results share a folder, however they spell it
			return false
		}
	}
	return true
}

// claimSpellingLocked reports whether owner is the first to use a path that the file system takes for the given one.
func (f *outFolder) claimSpellingLocked(path, owner string) bool {
	file := shortHash([]byte(f.fold(path)))
	if _, taken := f.spellings[file]; !taken {
		f.spellings[file] = shortHash([]byte(owner))
	}
	return f.spellings[file] == shortHash([]byte(owner))
}

// fold returns one spelling for all paths that the file system takes for the same.
func (f *outFolder) fold(path string) string {
	for _, fold := range f.folds {
		path = fold(path)
	}
	return path
}

// canCreate reports whether the file system takes a name, and no other result is in its way. A bucket can have both a and a/b.
func (f *outFolder) canCreate(name string) bool {
	if slices.ContainsFunc(f.stems, func(stem string) bool { return strings.HasPrefix(name, stem+"/") }) {
		return false
	}
	return f.isFree(name)
}

func (f *outFolder) accepts(name string) bool { return f.claim(name) && f.isFree(name) }

// isFree reports whether the file system takes a name, and has no folder there.
func (f *outFolder) isFree(name string) bool {
	info, err := os.Lstat(f.locate(name))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !info.IsDir()
}

func (f *outFolder) holds(name, sum string) bool {
	if sum == "" {
		_, err := os.Lstat(f.locate(name))
		return err == nil
	}
	file, err := os.Open(f.locate(name))
	if err != nil {
		return false
	}
	defer file.Close()
	return sumOf(file) == sum
}

func (f *outFolder) save(name string, r client.MapResult) (string, error) {
	if r.File == "" {
		return f.write(file{name: name, content: io.NewSectionReader(bytes.NewReader(r.Body), 0, int64(len(r.Body)))})
	}
	return fmt.Sprintf("%x", r.SHA256), f.rename(r.File, name)
}

func (f *outFolder) saveFiles(_ context.Context, files []file) (err error) {
	for i := range files {
		if files[i].sum, err = f.write(files[i]); err != nil {
			return err
		}
	}
	return nil
}

// write gives the file its name only when it is complete.
func (f *outFolder) write(result file) (sum string, _ error) {
	mode := fs.FileMode(0o666)
	if result.executable {
		mode = 0o777
	}
	partial, err := os.OpenFile(filepath.Join(f.dir, journalFile+partialSuffix, "result"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	_, err = io.CopyN(io.MultiWriter(partial, hash), result.content, result.content.Size())
	if err := errors.Join(err, partial.Close()); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", hash.Sum(nil)), f.rename(partial.Name(), result.name)
}

func (f *outFolder) rename(complete, name string) error {
	path := f.locate(name)
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return err
	}
	if err := os.Rename(complete, path); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsynced = append(f.unsynced, path)
	return nil
}

func (f *outFolder) head(_ context.Context, name string, limit int64) ([]byte, error) {
	file, err := os.Open(f.locate(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

// remove also removes the folders that it leaves empty, because another result may need such a name.
func (f *outFolder) remove(_ context.Context, name string) error {
	if info, err := os.Lstat(f.locate(name)); err != nil || info.IsDir() || !f.claim(name) {
		return nil
	}
	err := os.Remove(f.locate(name))
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		_ = syscall.Rmdir(f.locate(dir)) // it fails if the folder has other files
	}
	return err
}

// each skips hidden files.
func (f *outFolder) each(_ context.Context, visit func(name string)) error {
	return fs.WalkDir(os.DirFS(f.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		hidden := entry.Name()[0] == '.'
		if hidden && entry.IsDir() {
			return fs.SkipDir
		}
		if !hidden && !entry.IsDir() {
			visit(name)
		}
		return nil
	})
}

func (f *outFolder) sync() error {
	f.mu.Lock()
	files := f.unsynced
	f.unsynced = nil
	f.mu.Unlock()
	paths := map[string]bool{}
	for _, path := range files {
		paths[path] = true
		paths[filepath.Dir(path)] = true
	}
	var syncs errgroup.Group
	syncs.SetLimit(syncsAtOnce)
	for path := range paths {
		syncs.Go(func() error {
			file, err := os.Open(path)
			if errors.Is(err, fs.ErrNotExist) { // the user has taken it
				return nil
			}
			if err != nil {
				return err
			}
			defer file.Close()
			// Some network file systems cannot sync a folder.
			if err := file.Sync(); err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
				return err
			}
			return nil
		})
	}
	return syncs.Wait()
}
