package raftlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/testenv"
)

// logFixture is an entryLog with its expected contents.
type logFixture struct {
	*entryLog
	t     *testing.T
	first uint64
	held  [][]byte
}

func newLogFixture(t *testing.T) *logFixture {
	t.Helper()
	s := &logFixture{t: t, first: 1}
	dir := filepath.Join(t.TempDir(), "odd [1]")
	s.must(os.Mkdir(dir, 0o700))
	s.open(dir)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (s *logFixture) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *logFixture) open(dir string) {
	s.t.Helper()
	var err error
	s.entryLog, err = openEntries(dir)
	s.must(err)
}

// add appends a batch and, on success, adds it to the expected contents.
func (s *logFixture) add(size, n int) error {
	logs := make([]*raft.Log, n)
	for i := range logs {
		index := s.first + uint64(len(s.held)+i)
		logs[i] = &raft.Log{Index: index, Term: index / 10, Type: raft.LogConfiguration, Data: bytes.Repeat([]byte{byte(index)}, size), Extensions: []byte("more")}
	}
	err := s.StoreLogs(logs)
	if err == nil {
		for _, l := range logs {
			s.held = append(s.held, l.Data)
		}
	}
	return err
}

// check compares the log with the expected contents. Compacted entries may reappear
// after a restart.
func (s *logFixture) check() {
	s.t.Helper()
	first, err := s.FirstIndex()
	s.must(err)
	last, err := s.LastIndex()
	s.must(err)
	if len(s.held) == 0 {
		return
	}
	if first > s.first || last != s.first+uint64(len(s.held))-1 {
		s.t.Fatalf("entries %d to %d, want %d from %d on", first, last, len(s.held), s.first)
	}
	for i, want := range s.held {
		var l raft.Log
		index := s.first + uint64(i)
		s.must(s.GetLog(index, &l))
		if !bytes.Equal(l.Data, want) || l.Index != index || l.Term != index/10 || l.Type != raft.LogConfiguration || string(l.Extensions) != "more" {
			s.t.Fatalf("entry %d is another: %d bytes, term %d", index, len(l.Data), l.Term)
		}
	}
	if err := s.GetLog(last+1, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
		s.t.Fatalf("an entry behind the last: %v", err)
	}
}

func TestEntryLogMatchesModel(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	s := newLogFixture(t)
	for range 60 {
		switch n := len(s.held); {
		case random.IntN(3) > 0 || n < 2:
			s.must(s.add(random.IntN(segmentBytes/8), 1+random.IntN(4)))
		case random.IntN(3) == 0:
			cut := random.IntN(n)
			first, err := s.FirstIndex()
			s.must(err)
			s.must(s.DeleteRange(first, s.first+uint64(cut)))
			s.first, s.held = s.first+uint64(cut)+1, s.held[cut+1:]
		case random.IntN(2) == 0:
			cut := 1 + random.IntN(n-1)
			s.must(s.DeleteRange(s.first+uint64(cut), s.first+uint64(n)-1))
			s.held = s.held[:cut]
			s.check()
			s.must(s.add(10, 1)) // until the next write, a restart restores truncated entries
		default:
			s.must(s.Close())
			s.open(s.dir)
		}
		s.check()
	}
}

func TestEntryLogContinuesAfterSnapshot(t *testing.T) {
	t.Parallel()
	s := newLogFixture(t)
	_, err := s.tail(1) // for an entry that was never written
	s.must(err)
	s.first = 7
	s.must(s.add(100, 3))
	s.check()
	s.must(s.Close())
	s.open(s.dir)
	s.check()
}

// The file is truncated or corrupted at many offsets within the last write.
func TestCrashCutsOffTheLastWriteOnly(t *testing.T) {
	t.Parallel()
	s := newLogFixture(t)
	s.must(s.add(100, 3))
	synced := s.segments[0].ends[2]
	s.must(s.add(40, 2))
	whole, err := os.ReadFile(s.segments[0].file.Name())
	s.must(err)
	name := filepath.Base(s.segments[0].file.Name())
	for at := synced; at < s.segments[0].ends[4]; at += 7 {
		damaged := slices.Clone(whole)
		damaged[at] ^= 1
		for _, left := range [][]byte{whole[:at], damaged, append(whole[:at:at], make([]byte, 4096)...)} {
			crashed := &logFixture{t: t, first: 1, held: slices.Clone(s.held[:3])}
			dir := t.TempDir()
			s.must(os.WriteFile(filepath.Join(dir, name), left, 0o600))
			crashed.open(dir)
			last, err := crashed.LastIndex()
			s.must(err)
			if last == 4 && at >= s.segments[0].ends[3] {
				crashed.held = append(crashed.held, s.held[3])
			}
			crashed.check()
			// The next write must remove the leftover bytes.
			s.must(crashed.add(10, 1))
			s.must(crashed.Close())
			crashed.open(dir)
			crashed.check()
			s.must(crashed.Close())
		}
	}
}

// A killed node leaves the zeros that were written ahead. Closing the log removes them.
func TestZerosAfterTheLastEntryAreNoWrite(t *testing.T) {
	t.Parallel()
	s := newLogFixture(t)
	for range 3 {
		s.must(s.add(100, 1))
	}
	path, end := s.segments[0].file.Name(), s.segments[0].ends[2]
	whole := must(os.ReadFile(path))(t)
	if want := s.segments[0].ends[0] + zeroBytes; int64(len(whole)) != want {
		t.Errorf("the file has %d bytes, want %d", len(whole), want)
	}
	killed, dir := &logFixture{t: t, first: 1, held: slices.Clone(s.held)}, t.TempDir()
	s.must(os.WriteFile(filepath.Join(dir, filepath.Base(path)), whole, 0o600))
	killed.open(dir)
	killed.keepTail(zerolog.Nop())
	killed.check()
	s.must(killed.add(10, 1))
	killed.check()
	s.must(errors.Join(killed.Close(), s.Close()))
	if files := must(os.ReadDir(dir))(t); len(files) != 1 {
		t.Errorf("the zeros were kept as a torn write: %v", files)
	}
	if size := must(os.Stat(path))(t).Size(); size != end {
		t.Errorf("the closed file has %d bytes, want %d", size, end)
	}
}

func TestDamageBeforeTheLastFileIsRefused(t *testing.T) {
	t.Parallel()
	s := newLogFixture(t)
	s.must(s.add(segmentBytes, 1))
	s.must(s.add(10, 1))
	_, err := s.segments[0].file.WriteAt([]byte{0}, 5000)
	s.must(err)
	if err := s.GetLog(1, &raft.Log{}); !errors.Is(err, integrity.ErrDamaged) {
		t.Errorf("read: %v", err)
	}
	s.must(s.Close())
	if _, err := openEntries(s.dir); !errors.Is(err, integrity.ErrDamaged) {
		t.Errorf("opened: %v", err)
	}
}

// The write fails because its file has been closed.
func TestFailedWriteLeavesNothing(t *testing.T) {
	t.Parallel()
	s := newLogFixture(t)
	s.must(s.add(100, 2))
	tail := s.segments[0]
	path, open := tail.file.Name(), tail.file
	readOnly, err := os.Open(path)
	s.must(err)
	tail.file = readOnly
	if s.add(100, 1) == nil {
		t.Fatal("written to a file that cannot be")
	}
	s.must(errors.Join(readOnly.Close(), os.WriteFile(path, append(must(os.ReadFile(path))(t), "half an entry"...), 0o600)))
	tail.file = open
	s.check()
	s.must(s.add(1, 1))
	s.check()
	s.must(s.Close())
	s.open(s.dir)
	s.check()
	if s.torn {
		t.Error("something is left of the failed write")
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
