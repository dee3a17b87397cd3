package maprun

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxRecord bounds a line of a journal. Its longest part is an error of a thousand characters.
	maxRecord = 64 << 10
	// The journals in the user's cache are kept for journalAge after their last use, and within maxCachedJournals bytes.
	journalAge        = 7 * 24 * time.Hour
	maxCachedJournals = 2 << 30
	// partialSuffix makes a journal's path into that of a folder for its incomplete results.
	partialSuffix = "-partial"
)

var errJournalLocked = errors.New("the journal is in use")

// origin says what has made the results in a journal.
type origin struct {
	Run       string    `json:"run"`
	Function  string    `json:"function"`
	Qualifier string    `json:"qualifier,omitempty"`
	Version   uint64    `json:"version"`
	Created   time.Time `json:"created"`
	// Inputs says where the inputs are. The names of the results depend on that.
	Inputs string `json:"inputs"`
}

// Outcome describes an input's call.
type Outcome struct {
	Error     string        `json:"error,omitempty"`
	ErrorType string        `json:"error_type,omitempty"`
	ID        string        `json:"id,omitempty"`
	Version   uint64        `json:"version"`
	Node      string        `json:"node,omitempty"`
	Attempts  uint32        `json:"attempts,omitempty"`
	Took      wire.Duration `json:"took_ms,omitempty"`
	// ContentType is that of the response, unless the input was part of a batch.
	ContentType string `json:"content_type,omitempty"`
}

// record is the outcome of an input, or else a new origin for the following ones.
type record struct {
	Origin *origin `json:"origin,omitempty"`
	// Key identifies the input; see recordKey.
	Key []byte `json:"key,omitempty"`
	Outcome
	// Sum is the SHA-256 of the result, or its ETag in a bucket.
	Sum string `json:"sum,omitempty"`
	// Files means that a list of named files follows the record, and that Sum is that of the list; see encodeFiles.
	Files bool `json:"files,omitempty"`
	// Empty means that the result has the name of its input, and no bytes.
	Empty bool `json:"empty,omitempty"`
	// Bytes is the size of what follows the record: that list, or the result if the run has no --out-dir.
	Bytes int64 `json:"bytes,omitempty"`
}

// journal is the file in which a run records the outcomes that it has saved, so that the cluster can
// forget them. It has a line of JSON with the origin, and then one for each record. A record counts only if
// its result matches its sum, so a crash at any moment can only cause a repeated call.
// It is safe for concurrent use once it has begun.
type journal struct {
	file *os.File
	// origin is nil if the journal has none.
	origin *origin
	// index has the records that the journal had when it was opened, by hash and then newest first.
	index       []journalEntry
	hasFailures bool
	// hasFiles means that some input has had named files.
	hasFiles bool

	mu   sync.Mutex
	out  *bufio.Writer
	size int64
}

type journalEntry struct {
	hash   uint64
	offset int64
}

// openJournal creates or reads a journal, and locks it. It refuses a link, because begin would truncate its target.
func openJournal(path string, mode os.FileMode) (*journal, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, mode)
	if err != nil {
		return nil, err
	}
	j := &journal{file: file, out: bufio.NewWriterSize(file, maxRecord)}
	// Any other error means that the file system has no locks.
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		j.close()
		return nil, errJournalLocked
	}
	if err := j.read(); err != nil {
		j.close()
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return j, nil
}

// read indexes the records up to the first damaged one.
func (j *journal) read() error {
	in := bufio.NewReaderSize(j.file, maxRecord)
	for {
		line, err := in.ReadSlice('\n')
		var r record
		var into any = &r
		if j.size == 0 {
			into = &r.Origin
		}
		length := len(line)
		if err == nil && (json.Unmarshal(line, into) != nil || r.Bytes < 0) {
			break
		}
		if err == nil {
			_, err = in.Discard(int(r.Bytes))
		}
		if errors.Is(err, io.EOF) || errors.Is(err, bufio.ErrBufferFull) {
			break
		}
		if err != nil {
			return err
		}
		j.origin = cmp.Or(r.Origin, j.origin)
		if r.Key != nil {
			j.index = append(j.index, journalEntry{shortHash(r.Key), j.size})
			j.hasFailures = j.hasFailures || r.Error != ""
			j.hasFiles = j.hasFiles || r.Files
		}
		j.size += int64(length) + r.Bytes
	}
	slices.SortFunc(j.index, func(a, b journalEntry) int {
		return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(b.offset, a.offset))
	})
	return nil
}

// forget makes the journal count as empty.
func (j *journal) forget() {
	j.origin = nil
	j.index = nil
	j.hasFailures = false
	j.hasFiles = false
	j.size = 0
}

// begin removes what a crash has left, and records the origin of the coming results.
func (j *journal) begin(from origin) error {
	if err := errors.Join(j.file.Truncate(j.size), filetree.Remove(j.partialDir())); err != nil {
		return err
	}
	if err := os.Mkdir(j.partialDir(), 0o777); err != nil {
		return err
	}
	var first any = from
	if j.size > 0 {
		first = record{Origin: &from}
	}
	if err := j.append(first, nil); err != nil {
		return err
	}
	return j.out.Flush()
}

func (j *journal) partialDir() string { return j.file.Name() + partialSuffix }

// find returns the newest record of an input with the result that follows it, or nil.
func (j *journal) find(key []byte) (*record, *io.SectionReader) {
	at, found := slices.BinarySearchFunc(j.index, shortHash(key), func(e journalEntry, hash uint64) int { return cmp.Compare(e.hash, hash) })
	if !found {
		return nil, nil
	}
	offset := j.index[at].offset
	const usualLength = 512
	line, err := bufio.NewReaderSize(io.NewSectionReader(j.file, offset, maxRecord), usualLength).ReadBytes('\n')
	r := new(record)
	if err != nil || json.Unmarshal(line, r) != nil || !bytes.Equal(r.Key, key) {
		return nil, nil
	}
	return r, io.NewSectionReader(j.file, offset+int64(len(line)), r.Bytes)
}

// append adds a record, and its result unless that is nil.
func (j *journal) append(record any, result io.Reader) error {
	line, err := json.Marshal(record)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	n, err := j.out.Write(append(line, '\n'))
	j.size += int64(n)
	if err != nil || result == nil {
		return err
	}
	copied, err := io.Copy(j.out, result)
	j.size += copied
	return err
}

func (j *journal) length() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.size
}

// flush makes the records outlast the process, though not the machine.
func (j *journal) flush() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.out.Flush()
}

func (j *journal) sync() error {
	if err := j.flush(); err != nil {
		return err
	}
	return j.file.Sync()
}

// close ignores errors, because a lost record only repeats a call.
func (j *journal) close() {
	if j.size > 0 {
		_ = j.out.Flush()
		_ = os.Remove(j.partialDir())
	}
	_ = syscall.Flock(int(j.file.Fd()), syscall.LOCK_UN) // or a child that has yet to exec would keep the lock
	_ = j.file.Close()
}

// recordKey identifies an input by the name of its result, and by what the function gets.
func recordKey(name string, digest [sha256.Size]byte) []byte {
	sum := sha256.Sum256(append(digest[:], name...))
	return sum[:16]
}

// shortHash keeps the index of a million results within 16 MB of memory.
func shortHash(data []byte) uint64 {
	sum := sha256.Sum256(data)
	return binary.BigEndian.Uint64(sum[:])
}

// openCachedJournal opens the journal with that identity in the user's cache, which is dir, and removes old ones.
func openCachedJournal(dir string, identity ...string) (*journal, error) {
	if dir == "" {
		return nil, errors.New("neither HOME nor XDG_CACHE_HOME is set")
	}
	dir = filepath.Join(dir, "covey", "runs")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	j, err := openJournal(filepath.Join(dir, fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", identity)))), 0o600)
	if err == nil {
		pruneJournals(dir, time.Now())
	}
	return j, err
}

// pruneJournals removes the journals that are too old or too many, unless a run has locked them.
func pruneJournals(dir string, now time.Time) {
	entries, _ := os.ReadDir(dir) // a journal that stays does no harm
	var journals []os.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() {
			journals = append(journals, info)
		}
	}
	slices.SortFunc(journals, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for _, info := range journals {
		total += info.Size()
		if total <= maxCachedJournals && now.Sub(info.ModTime()) <= journalAge {
			continue
		}
		path := filepath.Join(dir, info.Name())
		file, err := os.Open(path)
		if err != nil {
			continue
		}
		if syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
			_ = filetree.Remove(path + partialSuffix)
			_ = os.Remove(path)
		}
		_ = file.Close()
	}
}
