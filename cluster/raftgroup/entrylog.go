package raftgroup

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/fsync"
)

const (
	// segmentBytes is the size at which a new segment is started. Compaction deletes
	// whole segments.
	segmentBytes = 16 << 20
	// bufferBytes is the largest buffer that is kept between writes.
	bufferBytes = 1 << 20
	// frameSize is the size of the length and checksum that precede an entry.
	frameSize = 8
	// fieldsSize is the size of an entry's fixed fields.
	fieldsSize = 29
)

// entryLog stores consecutive entries in append-only segment files. A batch costs one
// write and one sync, whereas a B-tree syncs twice and writes whole pages.
type entryLog struct {
	dir string
	// covered returns the index of the newest snapshot. Gaps are allowed up to that
	// index, or anywhere if covered is nil.
	covered func() (uint64, error)

	writing sync.Mutex // serializes writes; guards torn and buffer
	torn    bool       // a failed write or truncation may have left bytes after the last entry
	buffer  []byte     // reused between writes

	mu       sync.RWMutex // guards the rest, and is not held while entries are written
	segments []*segment
	first    uint64 // earlier entries are deleted, even if still in the first file
}

var _ raft.LogStore = (*entryLog)(nil)

// segment is a file of entries.
type segment struct {
	file  *os.File
	first uint64
	ends  []int64 // end offset of each entry
}

func (s *segment) next() uint64 { return s.first + uint64(len(s.ends)) }

// offset returns the file offset of an entry. For s.next() it is the end of the last
// entry.
func (s *segment) offset(index uint64) int64 {
	if index == s.first {
		return 0
	}
	return s.ends[index-s.first-1]
}

// openEntries opens the log in dir. It tolerates a torn write at the very end, which
// was never acknowledged. It syncs the existing data, because the process may have
// crashed between a write and its sync, and Raft does not rewrite entries that it
// finds.
func openEntries(dir string) (*entryLog, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	files = slices.DeleteFunc(files, func(f fs.DirEntry) bool { return filepath.Ext(f.Name()) != ".log" })
	l := &entryLog{dir: dir}
	for i, file := range files {
		path := filepath.Join(dir, file.Name())
		s, whole, err := openSegment(path)
		if err == nil {
			l.segments = append(l.segments, s)
			if i > 0 && s.first != l.segments[i-1].next() || !whole && i < len(files)-1 {
				err = fmt.Errorf("%w: entries before %s are missing", ErrDamaged, path)
			}
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open log: %w", err), l.Close())
		}
		l.torn = !whole
	}
	if n := len(l.segments); n > 0 {
		if len(l.segments[0].ends) > 0 {
			l.first = l.segments[0].first
		}
		if err := errors.Join(l.segments[n-1].file.Sync(), fsync.SyncDir(dir)); err != nil {
			return nil, errors.Join(fmt.Errorf("open log: %w", err), l.Close())
		}
	}
	return l, nil
}

// openSegment indexes a segment file and reports whether it ends cleanly.
func openSegment(path string) (s *segment, whole bool, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, false, err
	}
	s = &segment{}
	if _, err := fmt.Sscanf(filepath.Base(path), "%d.log", &s.first); err != nil {
		return nil, false, fmt.Errorf("parse name of %s: %w", path, err)
	}
	at := 0
	for {
		var entry raft.Log
		n, ok := decodeEntry(data[at:], &entry)
		if !ok || entry.Index != s.next() {
			break
		}
		at += n
		s.ends = append(s.ends, int64(at))
	}
	s.file, err = os.OpenFile(path, os.O_RDWR, 0)
	return s, at == len(data), err
}

// appendEntry appends a framed entry to b.
func appendEntry(b []byte, l *raft.Log) []byte {
	begin := len(b)
	b = append(b, make([]byte, frameSize)...)
	b = binary.LittleEndian.AppendUint64(b, l.Index)
	b = binary.LittleEndian.AppendUint64(b, l.Term)
	b = binary.LittleEndian.AppendUint64(b, uint64(l.AppendedAt.UnixNano()))
	b = append(b, byte(l.Type))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Extensions)))
	b = append(append(b, l.Extensions...), l.Data...)
	body := b[begin+frameSize:]
	binary.LittleEndian.PutUint32(b[begin:], uint32(len(body)))
	binary.LittleEndian.PutUint32(b[begin+4:], crc32.Checksum(body, castagnoli))
	return b
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// decodeEntry decodes the first entry in b and returns its size. The entry's data
// aliases b.
func decodeEntry(b []byte, out *raft.Log) (size int, ok bool) {
	if len(b) < frameSize+fieldsSize {
		return 0, false
	}
	n := uint64(binary.LittleEndian.Uint32(b))
	if n < fieldsSize || n > uint64(len(b)-frameSize) {
		return 0, false
	}
	body := b[frameSize : frameSize+n]
	extensions := uint64(binary.LittleEndian.Uint32(body[25:]))
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(b[4:]) || fieldsSize+extensions > n {
		return 0, false
	}
	*out = raft.Log{
		Index: binary.LittleEndian.Uint64(body), Term: binary.LittleEndian.Uint64(body[8:]), Type: raft.LogType(body[24]),
		AppendedAt: time.Unix(0, int64(binary.LittleEndian.Uint64(body[16:]))),
		Extensions: body[fieldsSize : fieldsSize+extensions], Data: body[fieldsSize+extensions:],
	}
	return frameSize + int(n), true
}

// FirstIndex implements raft.LogStore.
func (l *entryLog) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.first, nil
}

// LastIndex implements raft.LogStore.
func (l *entryLog) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last(), nil
}

func (l *entryLog) last() uint64 {
	if l.first == 0 {
		return 0
	}
	return l.segments[len(l.segments)-1].next() - 1
}

// GetLog implements raft.LogStore.
func (l *entryLog) GetLog(index uint64, out *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.first == 0 || index < l.first || index > l.last() {
		return raft.ErrLogNotFound
	}
	s := l.segments[l.find(index)]
	data := make([]byte, s.offset(index+1)-s.offset(index))
	if _, err := s.file.ReadAt(data, s.offset(index)); err != nil {
		return fmt.Errorf("read entry %d: %w", index, err)
	}
	if _, ok := decodeEntry(data, out); !ok {
		return fmt.Errorf("%w: entry %d is corrupt", ErrDamaged, index)
	}
	return nil
}

// find returns the position of the segment that contains index.
func (l *entryLog) find(index uint64) int {
	i, found := slices.BinarySearchFunc(l.segments, index, func(s *segment, index uint64) int { return cmp.Compare(s.first, index) })
	if found {
		return i
	}
	return i - 1
}

// StoreLog implements raft.LogStore.
func (l *entryLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. Overwriting an entry discards all later ones. A
// gap means that a snapshot was installed, so all earlier entries are discarded.
func (l *entryLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	if last, next := l.last(), entries[0].Index; last != 0 && next != last+1 {
		if next > last {
			if err := l.checkGap(last+1, next-1); err != nil {
				return err
			}
			next = l.first
		}
		if err := l.remove(next, last); err != nil {
			return err
		}
	}
	s, err := l.tail(entries[0].Index)
	if err != nil {
		return err
	}
	end := s.offset(s.next())
	data := l.buffer[:0]
	ends := make([]int64, len(entries))
	for i, e := range entries {
		data = appendEntry(data, e)
		ends[i] = end + int64(len(data))
	}
	if l.buffer = data; cap(data) > bufferBytes {
		l.buffer = nil
	}
	l.torn = true
	if _, err := s.file.WriteAt(data, end); err != nil {
		return fmt.Errorf("write entries: %w", err)
	}
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("sync entries: %w", err)
	}
	l.torn = false
	l.mu.Lock()
	defer l.mu.Unlock()
	s.ends = append(s.ends, ends...)
	if l.first == 0 {
		l.first = s.first
	}
	return nil
}

// checkGap rejects a gap that no snapshot covers. Raft creates one if it truncates the
// log, fails to append, and then becomes leader.
func (l *entryLog) checkGap(first, last uint64) error {
	if l.covered == nil {
		return nil
	}
	covered, err := l.covered()
	if err == nil && covered < last {
		err = fmt.Errorf("the snapshot ends at %d", covered)
	}
	if err != nil {
		return fmt.Errorf("write entries after %d: %d to %d are missing: %w", first-1, first, last, err)
	}
	return nil
}

// tail returns the segment for the next entry, with any torn write removed.
func (l *entryLog) tail(next uint64) (*segment, error) {
	if n := len(l.segments); n > 0 {
		s := l.segments[n-1]
		end := s.offset(s.next())
		if l.torn {
			if err := errors.Join(s.file.Truncate(end), s.file.Sync()); err != nil {
				return nil, fmt.Errorf("truncate torn entry: %w", err)
			}
			l.torn = false
		}
		if end < segmentBytes && s.next() == next {
			return s, nil
		}
		if end == 0 { // created for an entry that was never written
			l.mu.Lock()
			err := l.drop(n - 1)
			l.mu.Unlock()
			if err != nil {
				return nil, err
			}
		}
	}
	file, err := os.OpenFile(filepath.Join(l.dir, fmt.Sprintf("%020d.log", next)), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create log segment: %w", err)
	}
	if err := fsync.SyncDir(l.dir); err != nil {
		return nil, errors.Join(fmt.Errorf("create log segment: %w", err), file.Close(), os.Remove(file.Name()))
	}
	s := &segment{file: file, first: next}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = append(l.segments, s)
	return s, nil
}

// DeleteRange implements raft.LogStore. It can delete only a prefix or a suffix.
func (l *entryLog) DeleteRange(first, last uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	return l.remove(first, last)
}

func (l *entryLog) remove(first, last uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.last()
	switch {
	case end == 0 || last < l.first || first > end:
		return nil
	case first > l.first && last < end:
		return fmt.Errorf("delete entries %d to %d: range is in the middle of the log", first, last)
	case last >= end:
		return l.truncate(max(first, l.first))
	}
	l.first = last + 1
	for len(l.segments) > 1 && l.segments[1].first <= l.first {
		if err := l.drop(0); err != nil {
			return err
		}
	}
	return nil
}

// truncate removes all entries starting at from. It deletes the newest first, so a
// crash cannot leave a gap.
func (l *entryLog) truncate(from uint64) error {
	for n := len(l.segments) - 1; n >= 0 && (l.segments[n].first >= from || from == l.first); n-- {
		if err := l.drop(n); err != nil {
			return err
		}
	}
	if len(l.segments) > 0 {
		// The next write truncates the file. A restart before then brings the entries
		// back.
		s := l.segments[len(l.segments)-1]
		s.ends, l.torn = s.ends[:from-s.first], true
	}
	return nil
}

// drop deletes segment i.
func (l *entryLog) drop(i int) error {
	s := l.segments[i]
	if err := os.Remove(s.file.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete log segment: %w", err)
	}
	if l.segments = slices.Delete(l.segments, i, i+1); len(l.segments) == 0 {
		l.first = 0
	}
	return errors.Join(s.file.Close(), fsync.SyncDir(l.dir))
}

// Close closes the files.
func (l *entryLog) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, s := range l.segments {
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}
