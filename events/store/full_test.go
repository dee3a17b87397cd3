//go:build linux

package store

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// TestStateOutlivesAFullDisk reruns itself in a subprocess with a file size limit,
// which simulates a full disk without privileges.
func TestStateOutlivesAFullDisk(t *testing.T) {
	t.Parallel()
	const limited = "COVEY_TEST_FILE_LIMIT"
	if os.Getenv(limited) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStateOutlivesAFullDisk$", "-test.v")
		cmd.Env = append(os.Environ(), limited+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	signal.Ignore(syscall.SIGXFSZ)
	path := filepath.Join(t.TempDir(), "state")
	m := reopen(t, path)
	l := &fixture{Store: m, t: t, ms: 1}
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{to("q", "first")}})

	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit); err != nil {
		t.Fatal(err)
	}
	small := syscall.Rlimit{Cur: 1 << 20, Max: limit.Max}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &small); err != nil {
		t.Fatal(err)
	}
	large := &eventspb.Append{Queue: "q", Message: events.Encode(&eventspb.Message{Id: "large", Body: make([]byte, 64<<10)})}
	entry := Entry{Txns: []*eventspb.Txn{{Appends: []*eventspb.Append{large}}}}
	var err error
	for i := 0; err == nil && i < 100; i++ {
		l.index++
		entry.Index = l.index
		_, err = m.Apply([]Entry{entry})
	}
	if !errors.Is(err, syscall.EFBIG) || m.Applied() != l.index-1 {
		t.Fatalf("applied %d of %d entries: %v", m.Applied(), l.index, err)
	}
	// Transactions that free space are small, so they still succeed.
	waiting, err := m.Waiting("q", 0, 100)
	if err != nil || uint64(len(waiting)) != m.Applied() {
		t.Fatalf("%d messages wait: %v", len(waiting), err)
	}
	l.index--
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", waiting[1].GetSeq(), 1, eventspb.Verdict_VERDICT_DONE)}})
	l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: "q"}}})
	l.do(&eventspb.Txn{})
	// The freed space is available for new events.
	l.do(entry.Txns[0])
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if m = reopen(t, path); m.Applied() != l.index {
		t.Errorf("applied %d, want %d", m.Applied(), l.index)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestReclaimFreesOnlyDeletedData(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.file.NoSync = true
	write := func() bool { // so that each batch runs beside an open transaction
		l.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "table/a/kept", Key: "0", Value: []byte("z")}}})
		return true
	}
	reclaim := func() int64 {
		var info syscall.Stat_t
		if err := errors.Join(l.Sync(), l.Reclaim(write), l.Verify(t.Context()), syscall.Stat(l.path, &info)); errors.Is(err, errors.ErrUnsupported) {
			t.Skip("the file system cannot punch holes")
		} else if err != nil {
			t.Fatal(err)
		}
		return info.Blocks * 512
	}
	for range 2 { // the second round reuses the holes
		for i := range 100 {
			l.do(&eventspb.Txn{Puts: []*eventspb.Put{
				{Keyspace: "upload/a/b/id", Key: strconv.Itoa(i), Value: bytes.Repeat([]byte("x"), 80<<10), TtlMs: 1000},
				{Keyspace: "table/a/kept", Key: strconv.Itoa(i), Value: bytes.Repeat([]byte("y"), 10<<10)},
			}})
		}
		snapshot, err := l.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		l.ms += 1000
		l.do(&eventspb.Txn{})
		reclaim()
		if _, err := snapshot.WriteTo(io.Discard); errors.Join(err, snapshot.Close()) != nil {
			t.Fatalf("read an older snapshot: %v", err)
		}
		if size := reclaim(); size > 4<<20 {
			t.Errorf("1 MiB of data takes %d bytes", size)
		}
		if sizes, err := l.Sizes("a"); err != nil || len(sizes) != 1 {
			t.Errorf("the expired upload is still listed: %v, %v", sizes, err)
		}
	}
}
