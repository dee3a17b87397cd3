package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

const (
	// segmentBytes is the size at which a new segment is started. Compaction deletes
	// whole segments.
	segmentBytes = 16 << 20
	// zeroBytes is how far a segment is filled with zeros ahead of a write that is smaller than zeroBelow. The next
	// writes then leave the file's size and blocks alone, so their syncs need not wait for the file system's journal.
	// Large writes share that wait among many calls, and zeros would double their bytes.
	zeroBytes, zeroBelow = 256 << 10, 32 << 10
	// bufferBytes is the largest buffer that is kept between writes.
	bufferBytes = 1 << 20
	// frameSize is the size of the length and checksum that precede an entry.
	frameSize = 8
	// fieldsSize is the size of an entry's fixed fields.
	fieldsSize = 29
	// typeOffset locates the entry's type among them. Its startsWrite bit is set in the
	// first entry of each write.
	typeOffset, startsWrite = 24, 0x80
)

// entryLog stores consecutive entries in append-only segment files. A batch costs one
// write and one sync, whereas a B-tree syncs twice and writes whole pages.
type entryLog struct {
	dir string
	// invalid holds the bytes found after the last valid entry, until keepTail is called.
	invalid []byte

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
	// zeroed is where the zeros after the last entry end. It is guarded by entryLog.writing.
	zeroed int64
}

var zeros [zeroBytes]byte

// append writes data after the last entry, and syncs it.
func (s *segment) append(data []byte) error {
	at := s.offset(s.next())
	if _, err := s.file.WriteAt(data, at); err != nil {
		return fmt.Errorf("write entries: %w", err)
	}
	if end := at + int64(len(data)); end > s.zeroed && end < segmentBytes && len(data) < zeroBelow {
		n, _ := s.file.WriteAt(zeros[:min(zeroBytes, segmentBytes-end)], end) // on a full disk, the entries do without
		s.zeroed = end + int64(n)
	}
	if err := fsync.Data(s.file); err != nil {
		return fmt.Errorf("sync entries: %w", err)
	}
	return nil
}

// cutTail removes whatever follows the last entry.
func (s *segment) cutTail() error {
	s.zeroed = 0
	return errors.Join(s.file.Truncate(s.offset(s.next())), s.file.Sync())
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
// the mark must not cover. It syncs the existing data, because the process may have
// crashed between a write and its sync, and Raft does not rewrite entries that it
// finds.
func openEntries(dir string) (*entryLog, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, integrity.ReadError(dir, err)
	}
	files = slices.DeleteFunc(files, func(f fs.DirEntry) bool { return filepath.Ext(f.Name()) != ".log" })
	l := &entryLog{dir: dir}
	for _, file := range files {
		if err := l.load(filepath.Join(dir, file.Name())); err != nil {
			return nil, errors.Join(err, l.Close())
		}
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

// load adds the next segment.
func (l *entryLog) load(path string) error {
	s, invalid, err := openSegment(path)
	if err != nil {
		return err
	}
	l.segments = append(l.segments, s)
	if n := len(l.segments); n > 1 && s.first != l.segments[n-2].next() {
		return l.missing(l.segments[n-2].next(), s.first-1)
	}
	if hasLaterWrite(invalid) {
		return integrity.Damaged(path, "checksum mismatch in entry %d", s.next())
	}
	l.torn = len(invalid) > 0
	l.invalid = invalid
	return nil
}

// openSegment indexes a segment file and returns the bytes after its last valid entry.
func openSegment(path string) (s *segment, invalid []byte, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, integrity.ReadError(path, err)
	}
	s = &segment{}
	if _, err := fmt.Sscanf(filepath.Base(path), "%d.log", &s.first); err != nil {
		return nil, nil, fmt.Errorf("parse name of %s: %w", path, err)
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
	return s, slices.Clone(data[at:]), err
}

// appendEntry appends a framed entry to the write in b.
func appendEntry(b []byte, l *raft.Log) []byte {
	begin := len(b)
	kind := byte(l.Type)
	if begin == 0 {
		kind |= startsWrite
	}
	b = append(b, make([]byte, frameSize)...)
	b = binary.LittleEndian.AppendUint64(b, l.Index)
	b = binary.LittleEndian.AppendUint64(b, l.Term)
	b = binary.LittleEndian.AppendUint64(b, uint64(l.AppendedAt.UnixNano()))
	b = append(b, kind)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Extensions)))
	b = append(append(b, l.Extensions...), l.Data...)
	body := b[begin+frameSize:]
	binary.LittleEndian.PutUint32(b[begin:], uint32(len(body)))
	binary.LittleEndian.PutUint32(b[begin+4:], integrity.Sum(0, body))
	return b
}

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
	if integrity.Sum(0, body) != binary.LittleEndian.Uint32(b[4:]) || fieldsSize+extensions > n {
		return 0, false
	}
	*out = raft.Log{
		Index: binary.LittleEndian.Uint64(body), Term: binary.LittleEndian.Uint64(body[8:]), Type: raft.LogType(body[typeOffset] &^ startsWrite),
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

// bytes returns the size of the entries from first to last that are still in a file.
func (l *entryLog) bytes(first, last uint64) (sum int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, s := range l.segments {
		if from, to := max(first, s.first), min(last+1, s.next()); from < to {
			sum += s.offset(to) - s.offset(from)
		}
	}
	return sum
}

// GetLog implements raft.LogStore.
func (l *entryLog) GetLog(index uint64, out *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.first == 0 || index < l.first || index > l.last() {
		return raft.ErrLogNotFound
	}
	return l.segments[l.find(index)].read(index, new([]byte), out)
}

// read reads and checks an entry. Its data aliases buffer, which grows as needed.
func (s *segment) read(index uint64, buffer *[]byte, out *raft.Log) error {
	size := int(s.offset(index+1) - s.offset(index))
	*buffer = slices.Grow((*buffer)[:0], size)[:size]
	if _, err := s.file.ReadAt(*buffer, s.offset(index)); err != nil {
		return integrity.ReadError(s.file.Name(), fmt.Errorf("read entry %d: %w", index, err))
	}
	if _, ok := decodeEntry(*buffer, out); !ok || out.Index != index {
		return integrity.Damaged(s.file.Name(), "checksum mismatch in entry %d", index)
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

// StoreLogs implements raft.LogStore. The entries must continue the log.
func (l *entryLog) StoreLogs(entries []*raft.Log) error {
	l.writing.Lock()
	defer l.writing.Unlock()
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
	l.buffer = data
	if cap(data) > bufferBytes {
		l.buffer = nil
	}
	l.torn = true
	if err := s.append(data); err != nil {
		return err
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

// tail returns the segment for the next entry, with any torn write removed.
func (l *entryLog) tail(next uint64) (*segment, error) {
	if n := len(l.segments); n > 0 {
		s := l.segments[n-1]
		end := s.offset(s.next())
		if l.torn {
			if err := s.cutTail(); err != nil {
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
	file, err := os.OpenFile(l.segmentPath(next), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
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
		s.ends = s.ends[:from-s.first]
		l.torn = true
	}
	return nil
}

// drop deletes segment i.
func (l *entryLog) drop(i int) error {
	s := l.segments[i]
	if err := os.Remove(s.file.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete log segment: %w", err)
	}
	l.segments = slices.Delete(l.segments, i, i+1)
	if len(l.segments) == 0 {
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
		if s.zeroed > s.offset(s.next()) {
			errs = append(errs, s.cutTail())
		}
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}
