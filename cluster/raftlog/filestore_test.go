package raftlog

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/test/testenv"
)

func testEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 2, Data: fmt.Appendf(nil, "entry %d", index)}
}

func addSnapshot(t *testing.T, s *Store, index uint64) {
	t.Helper()
	_, legacy := raft.NewInmemTransport("")
	sink := must(s.Snapshots.Create(1, index, 2, raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "b"}}}, 1, legacy))(t)
	must(sink.Write([]byte("state")))(t)
	check(t, sink.Close())
}

// filledStore returns a store with nine entries, a snapshot and a vote.
func filledStore(t *testing.T, segmented bool) (*Store, Config) {
	t.Helper()
	cfg := Config{Dir: filepath.Join(t.TempDir(), "group"), Segmented: segmented, Logger: zerolog.Nop()}
	check(t, os.Mkdir(cfg.Dir, 0o700))
	s := must(Open(cfg))(t)
	t.Cleanup(func() { _ = s.Close() })
	for i := range uint64(9) {
		check(t, s.StoreLog(testEntry(i+1)))
	}
	addSnapshot(t, s, 3)
	check(t, s.Set([]byte("vote"), []byte("a")))
	return s, cfg
}

// contents describes everything that Raft would read from a filledStore.
func contents(t *testing.T, s *Store) string {
	t.Helper()
	meta := must(s.Snapshots.Newest())(t)
	text := fmt.Sprintln(meta.Index, meta.Term, meta.Size, meta.Configuration, s.file.get("vote"))
	for i, last := meta.Index+1, must(s.LastIndex())(t); i <= last; i++ {
		var e raft.Log
		check(t, s.GetLog(i, &e))
		text += fmt.Sprintln(e.Index, e.Term, e.Type, e.Data)
	}
	return text
}

func TestStoreRefusesDamageOrHasAllData(t *testing.T) {
	t.Parallel()
	for _, segmented := range []bool{false, true} {
		s, cfg := filledStore(t, segmented)
		want := contents(t, s)
		check(t, s.Close())
		check(t, filepath.WalkDir(filepath.Dir(cfg.Dir), func(path string, f fs.DirEntry, err error) error {
			if err != nil || f.IsDir() {
				return err
			}
			content := must(os.ReadFile(path))(t)
			for _, d := range testenv.Damages(content, 40) {
				check(t, d.Apply(path))
				switch s, err := Open(cfg); {
				case err == nil:
					if got := contents(t, s); got != want {
						t.Errorf("%s, %s: got\n%swant\n%s", path, d.Name, got, want)
					}
					check(t, s.Close())
				case d.Name == "deleted":
					wantDamage(t, err, filepath.Dir(path))
				default:
					wantDamage(t, err, f.Name())
				}
				check(t, os.WriteFile(path, content, 0o600))
			}
			return nil
		}))
	}
}

// Every checksum matches in these cases.
func TestStoreRefusesAnOlderFile(t *testing.T) {
	t.Parallel()
	entry := func(s *Store) error { return s.StoreLog(testEntry(10)) }
	for _, tt := range []struct {
		file  string
		write func(*Store) error
	}{
		{logFile, entry},
		{logFile, func(s *Store) error { return s.Set([]byte("vote"), []byte("b")) }},
		{"log/00000000000000000001.log", entry},
	} {
		s, cfg := filledStore(t, tt.file != logFile)
		path := filepath.Join(cfg.Dir, tt.file)
		old := must(os.ReadFile(path))(t)
		check(t, tt.write(s), s.Verify(), os.WriteFile(path, old, 0o600))
		wantDamage(t, s.Verify(), path)
		check(t, s.Close())
		_, err := Open(cfg)
		wantDamage(t, err, path)
	}
}

func TestStoreMissesAnySegment(t *testing.T) {
	t.Parallel()
	s, cfg := filledStore(t, true)
	large := make([]byte, segmentBytes)
	check(t, s.StoreLog(&raft.Log{Index: 10, Data: large}), s.StoreLog(&raft.Log{Index: 11, Data: large}), s.StoreLog(testEntry(12)), s.Close())
	for first, name := range map[uint64]string{1: "entries 4 to 10", 11: "011.log", 12: "012.log"} {
		path := s.segments.segmentPath(first)
		check(t, os.Rename(path, path+".away"))
		_, err := Open(cfg)
		wantDamage(t, err, name)
		check(t, os.Rename(path+".away", path))
	}
}

// A power cut can lose the unsynced mark as well as the end of the last write.
func TestTailAfterAPowerCut(t *testing.T) {
	t.Parallel()
	size := len(appendEntry(nil, testEntry(10)))
	for want, damage := range map[string]func(path string, end int) error{
		"info":    func(path string, end int) error { return os.Truncate(path, int64(end-3)) },
		"warn":    func(path string, end int) error { return testenv.FlipBit(path, end-size-1, 0) },
		"damaged": func(path string, end int) error { return testenv.FlipBit(path, end-2*size-1, 0) },
	} {
		s, cfg := filledStore(t, true)
		old, path := s.mark.get(), s.segments.segmentPath(1)
		check(t, s.StoreLog(testEntry(10)), s.StoreLogs([]*raft.Log{testEntry(11), testEntry(12)}))
		check(t, s.mark.commit(func(m *mark) { *m = old }), s.Close(), damage(path, len(must(os.ReadFile(path))(t))))
		var log bytes.Buffer
		cfg.Logger = zerolog.New(&log)
		s, err := Open(cfg)
		if want == "damaged" {
			wantDamage(t, err, path)
			continue
		}
		check(t, err)
		check(t, s.Close())
		kept := must(filepath.Glob(path + ".tail-*"))(t)
		if len(kept) != 1 || !strings.Contains(log.String(), kept[0]) || !strings.Contains(log.String(), `"level":"`+want) {
			t.Errorf("kept %v and logged %s, want level %s", kept, &log, want)
		}
	}
}

func TestRewritingTheLogIsNotDamage(t *testing.T) {
	t.Parallel()
	for _, segmented := range []bool{false, true} {
		s, cfg := filledStore(t, segmented)
		reopen := func(wantFirst, wantLast uint64) {
			t.Helper()
			check(t, s.Verify(), s.Close())
			s = must(Open(cfg))(t)
			if first, last := s.Bounds(); first != wantFirst || last != wantLast {
				t.Fatalf("entries %d to %d, want %d to %d", first, last, wantFirst, wantLast)
			}
		}
		check(t, s.StoreLog(testEntry(6)))
		reopen(1, 6)
		if s.StoreLog(testEntry(100)) == nil {
			t.Error("accepted a gap that no snapshot covers")
		}
		addSnapshot(t, s, 99)
		check(t, s.StoreLog(testEntry(100)))
		reopen(100, 100)
		check(t, s.DeleteRange(100, 100))
		reopen(0, 0)
		check(t, s.Close())
	}
}
