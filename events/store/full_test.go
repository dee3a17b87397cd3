//go:build linux

package store

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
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
