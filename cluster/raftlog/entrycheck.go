package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

func (l *entryLog) segmentPath(first uint64) string {
	return filepath.Join(l.dir, fmt.Sprintf("%020d.log", first))
}

// missing returns the error for lost entries, naming the file that should hold the first.
func (l *entryLog) missing(first, last uint64) error {
	path := l.dir
	if i := l.find(first); i >= 0 && l.segments[i].offset(l.segments[i].next()) < segmentBytes {
		path = l.segments[i].file.Name()
	} else if i >= 0 || first == 1 && len(l.segments) > 0 {
		path = l.segmentPath(first)
	}
	if len(l.segments) == 1 && len(l.segments[0].ends) == 0 {
		path = l.segments[0].file.Name()
	}
	return integrity.Damaged(path, "entries %d to %d are missing or corrupt", first, last)
}

// skipFrame returns what follows the first frame in b, or false if the frame is cut short.
func skipFrame(b []byte) ([]byte, bool) {
	if len(b) < frameSize {
		return nil, false
	}
	n := uint64(binary.LittleEndian.Uint32(b))
	if n < fieldsSize || n > uint64(len(b)-frameSize) {
		return nil, false
	}
	return b[frameSize+n:], true
}

// hasLaterWrite reports whether another write follows the invalid entry at the start of
// tail. That proves that the entry was synced, even if a power cut has set the mark back.
// Valid entries of the same write prove nothing, because disks reorder sectors.
func hasLaterWrite(tail []byte) bool {
	for rest, ok := skipFrame(tail); ok; rest, ok = skipFrame(rest) {
		if _, valid := decodeEntry(rest, &raft.Log{}); valid && rest[frameSize+typeOffset]&startsWrite != 0 {
			return true
		}
	}
	return false
}

// keepTail saves the bytes after the last valid entry before the next write cuts them off.
// They lie beyond the mark, so a crash most likely interrupted their write. An entry of
// full length is doubtful, because it may also have been damaged during a power cut.
func (l *entryLog) keepTail(log zerolog.Logger) {
	tail := l.invalid
	l.invalid = nil
	if len(bytes.Trim(tail, "\x00")) == 0 {
		return
	}
	s := l.segments[len(l.segments)-1]
	kept := fmt.Sprintf("%s.tail-%d", s.file.Name(), s.next())
	level := zerolog.InfoLevel
	message := "discarding a write that a crash interrupted"
	if rest, full := skipFrame(tail); full && !bytes.HasSuffix(tail[:len(tail)-len(rest)], make([]byte, 4)) {
		level = zerolog.WarnLevel
		message = "discarding a doubtful write at the end of the log"
	}
	// A full disk tears writes too, and must not prevent the start.
	err := fsync.WriteFile(kept, tail)
	log.WithLevel(level).Err(err).Str("file", s.file.Name()).Str("kept", kept).Msg(message)
}

// verify checks the files while they are in use. It includes compacted entries that are
// still in the first file, because the next start reads those too.
func (l *entryLog) verify() error {
	l.mu.RLock()
	segments := slices.Clone(l.segments)
	l.mu.RUnlock()
	var buffer []byte
	for _, s := range segments {
		for index := s.first; ; index++ {
			err := l.verifyEntry(s, index, &buffer)
			if errors.Is(err, raft.ErrLogNotFound) {
				break
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *entryLog) verifyEntry(s *segment, index uint64, buffer *[]byte) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if !slices.Contains(l.segments, s) || index >= s.next() {
		return raft.ErrLogNotFound
	}
	if index == s.first { // a deleted file is still readable while it is open
		if _, err := os.Stat(s.file.Name()); err != nil {
			return integrity.ReadError(s.file.Name(), err)
		}
	}
	return s.read(index, buffer, &raft.Log{})
}
