//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/bmatcuk/doublestar/v4"
)

// maxExamined bounds the descriptors, and the directory entries, that one search looks at.
const maxExamined = 2000

// databaseName matches the files of PostgreSQL, MySQL, Redis, MongoDB, H2, LevelDB, RocksDB and
// Prometheus, and SQLite's write-ahead log.
var databaseName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(/(pg_control|ibdata1|dump\.rdb|WiredTiger\.wt|MANIFEST-\d{6}|wal/\d{8})|\.aof|\.mv\.db|\.(db|sqlite3?)-wal)$`)
})

// disposableName matches the paths of what a server can lose without harm: temporary files, caches,
// logs, locks and compiled code. Hidden directories belong to tools, except for .data.
var disposableName = sync.OnceValue(func() *regexp.Regexp {
	const dirs = `/(tmp|temp|logs?|run|pids|node_modules|site-packages|vendor|_build|framework/views|[^/]*cache[^/]*|\.[^/]+)/`
	return regexp.MustCompile(`(?i)^/(dev|proc|sys)/|` + dirs + `|\.(log(\.[^/]*)?|pid|lock|tmp|cache|pyc)$`)
})

// Written searches for files that the instance has changed. It looks at the open files and, if the
// instance has a root of its own, at the usual places for data and the volumes.
func (p *Process) Written(q WrittenQuery) (found Written) {
	pids := p.living()
	left := maxExamined
	dirs := []string{"tmp", "data"}
	for _, volume := range q.Volumes {
		dirs = append(dirs, path.Join("/", volume)[1:])
	}
	var workDirs []string
	for _, pid := range pids {
		if dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); len(dir) > 1 {
			workDirs = append(workDirs, dir)
		}
	}
	if q.WorkDir {
		for _, dir := range workDirs {
			dirs = append(dirs, dir[1:])
		}
	}
	for _, pid := range pids {
		proc := fmt.Sprintf("/proc/%d/", pid)
		for _, fd := range readNames(os.OpenFile, proc+"fd", &left) {
			link := proc + "fd/" + fd.Name()
			if name, _ := os.Readlink(link); strings.HasPrefix(name, "/") {
				if info, err := os.Stat(link); err == nil && isDatabase(os.OpenFile, link, name, info, q.Began) && !q.isTemporary(name, workDirs) {
					return Written{Database: name, DatabaseName: nameOfDatabase(name, workDirs)}
				}
			}
		}
	}
	if len(pids) == 0 {
		return found
	}
	root, err := os.OpenRoot(fmt.Sprintf("/proc/%d/root", pids[len(pids)-1])) // links must not lead to the node's files
	if err != nil {
		return found
	}
	defer root.Close()
	if q.Known != "" && !q.isTemporary(q.Known, workDirs) {
		file := nameOfDatabase(q.Known, nil) // its journal goes when it is closed
		if _, err := root.Lstat(file[1:]); err == nil {
			return Written{Database: file, DatabaseName: nameOfDatabase(file, workDirs)}
		}
	}
	theirs, _ := root.Stat(".")
	if ours, _ := os.Stat("/"); theirs == nil || os.SameFile(ours, theirs) {
		return found
	}
	return findWritten(root, dirs, workDirs, q)
}

// findWritten searches breadth first, because data is rarely deep. Many programs open their
// database only during a request. A changed directory goes first, as uploads are often sorted by date.
func findWritten(root *os.Root, dirs, workDirs []string, q WrittenQuery) (found Written) {
	seen := map[string]bool{}
	for left := maxExamined; len(dirs) > 0 && left > 0; {
		dir := dirs[0]
		dirs = dirs[1:]
		if seen[dir] {
			continue
		}
		seen[dir] = true
		for _, entry := range readNames(root.OpenFile, dir, &left) {
			name := path.Join(dir, entry.Name())
			info, err := entry.Info()
			if err != nil || entry.Name() == "node_modules" || entry.Name() == "vendor" {
				continue
			}
			data := isData("/"+name, info, q.Ready)
			switch {
			case entry.IsDir() && data:
				dirs = slices.Insert(dirs, 0, name)
			case entry.IsDir():
				dirs = append(dirs, name)
			case q.isTemporary("/"+name, workDirs):
			case isDatabase(root.OpenFile, name, "/"+name, info, q.Began):
				return Written{Database: "/" + name, DatabaseName: nameOfDatabase("/"+name, workDirs)}
			case data && found.File == "":
				found.File = "/" + name
			}
		}
	}
	return found
}

// nameOfDatabase returns [Written.DatabaseName] for a path.
func nameOfDatabase(file string, workDirs []string) string {
	for _, suffix := range []string{"-wal", "-shm", "-journal"} {
		file = strings.TrimSuffix(file, suffix)
	}
	for _, dir := range workDirs {
		if name, inside := strings.CutPrefix(file, dir+"/"); inside {
			return name
		}
	}
	return file
}

// isTemporary reports whether the owner knows that a file will be lost.
func (q WrittenQuery) isTemporary(file string, workDirs []string) bool {
	return slices.ContainsFunc(q.Temporary, func(pattern string) bool {
		name := nameOfDatabase(file, workDirs)
		matches, _ := doublestar.Match(pattern, name) // an invalid pattern matches nothing
		return matches || pattern == name
	})
}

// isData reports whether a file or a directory has changed since ready, and is not disposable.
func isData(name string, info fs.FileInfo, ready time.Time) bool {
	const tick = 10 * time.Millisecond // the kernel dates files by a clock that lags by up to so much
	if ready.IsZero() || !changed(info, ready.Add(-tick)) {
		return false
	}
	if info.IsDir() {
		name += "/"
	} else if !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	return !disposableName().MatchString(strings.Replace(name, "/.data/", "/data/", 1))
}

// changed ignores a date in the future, which comes from an archive.
func changed(info fs.FileInfo, since time.Time) bool {
	return info.ModTime().After(since) && !info.ModTime().After(time.Now())
}

type opener func(name string, flag int, perm fs.FileMode) (*os.File, error)

// readNames returns at most *left entries of a directory, and deducts them.
func readNames(open opener, dir string, left *int) []fs.DirEntry {
	f, err := open(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(max(*left, 1)) // the instance may be deleting it
	*left -= len(entries)
	return entries
}

// isDatabase also knows the headers of SQLite, DuckDB, bbolt and LMDB. name is the instance's name for file.
func isDatabase(open opener, file, name string, info fs.FileInfo, since time.Time) bool {
	written := changed(info, since)
	cache := strings.Contains(name, "/.cache/") // libraries keep an index of their downloads there
	if !info.Mode().IsRegular() || !written || cache {
		return false
	} else if info.Size() == 0 { // SQLite writes nothing until the first table is created
		return slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, path.Ext(name))
	} else if databaseName().MatchString(name) {
		return true
	}
	f, err := open(file, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0) // it may have become a FIFO
	if err != nil {
		return false
	}
	defer f.Close()
	var b [20]byte
	_, _ = f.ReadAt(b[:], 0) // zeros match nothing
	head := string(b[:])
	boltOrLMDB := head[16:] == "\xed\xda\x0c\xed" || head[16:] == "\xde\xc0\xef\xbe"
	return head[:16] == "SQLite format 3\x00" || head[8:12] == "DUCK" || boltOrLMDB
}
