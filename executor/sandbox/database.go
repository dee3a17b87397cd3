//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"
)

// maxExamined bounds the descriptors, and the directory entries, that one search looks at.
const maxExamined = 2000

// databaseName matches the files of PostgreSQL, MySQL, Redis, MongoDB, H2, LevelDB, RocksDB and
// Prometheus, and SQLite's write-ahead log.
var databaseName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(/(pg_control|ibdata1|dump\.rdb|WiredTiger\.wt|MANIFEST-\d{6}|wal/\d{8})|\.aof|\.mv\.db|\.(db|sqlite3?)-wal)$`)
})

// WrittenDatabase returns the path of a database file that the instance has changed since a time,
// or "". It looks at the open files and, if the instance has a root of its own, at the usual
// places for data and the volumes. workDir adds the working directories to those.
func (p *Process) WrittenDatabase(since time.Time, workDir bool, volumes ...string) string {
	pids := p.living()
	left := maxExamined
	dirs := []string{"tmp", "data"}
	for _, volume := range volumes {
		dirs = append(dirs, path.Join("/", volume)[1:])
	}
	for _, pid := range pids {
		proc := fmt.Sprintf("/proc/%d/", pid)
		if dir, _ := os.Readlink(proc + "cwd"); workDir && len(dir) > 1 {
			dirs = append(dirs, dir[1:])
		}
		for _, fd := range readNames(os.OpenFile, proc+"fd", &left) {
			link := proc + "fd/" + fd.Name()
			if name, _ := os.Readlink(link); strings.HasPrefix(name, "/") {
				if info, err := os.Stat(link); err == nil && isDatabase(os.OpenFile, link, name, info, since) {
					return name
				}
			}
		}
	}
	if len(pids) == 0 {
		return ""
	}
	root, err := os.OpenRoot(fmt.Sprintf("/proc/%d/root", pids[len(pids)-1])) // links must not lead to the node's files
	if err != nil {
		return ""
	}
	defer root.Close()
	theirs, _ := root.Stat(".")
	if ours, _ := os.Stat("/"); theirs == nil || os.SameFile(ours, theirs) {
		return ""
	}
	return findDatabase(root, dirs, since)
}

// findDatabase searches breadth first, because data is rarely deep. Many programs open their
// database only during a request.
func findDatabase(root *os.Root, dirs []string, since time.Time) string {
	seen := map[string]bool{}
	for left := maxExamined; len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		if seen[dirs[0]] {
			continue
		}
		seen[dirs[0]] = true
		for _, entry := range readNames(root.OpenFile, dirs[0], &left) {
			name := path.Join(dirs[0], entry.Name())
			if entry.IsDir() && entry.Name() != "node_modules" && entry.Name() != "vendor" {
				dirs = append(dirs, name)
			} else if info, err := entry.Info(); err == nil && isDatabase(root.OpenFile, name, "/"+name, info, since) {
				return "/" + name
			}
		}
	}
	return ""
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
	written := info.Size() > 0 && info.ModTime().After(since) && !info.ModTime().After(time.Now())
	cache := strings.Contains(name, "/.cache/") // libraries keep an index of their downloads there
	if !info.Mode().IsRegular() || !written || cache {
		return false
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
