package raftlog

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/covey-dev/covey/internal/integrity"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantDamage(t *testing.T, err error, name string) {
	t.Helper()
	if !errors.Is(err, integrity.ErrDamaged) || !strings.Contains(err.Error(), name) {
		t.Fatalf("got %v, want damage in %s", err, name)
	}
}

// record is a state machine that concatenates its entries.
type record struct{ state string }

func (r *record) Apply(_ Index, data []byte) any {
	r.state += string(data)
	return nil
}

func (r *record) Snapshot() (Snapshot, error) { return frozen(r.state), nil }

func (r *record) Restore(_ Index, from io.Reader) error {
	data, err := io.ReadAll(from)
	r.state = string(data)
	return err
}

type frozen string

func (f frozen) Write(w io.Writer) error {
	_, err := w.Write([]byte(f))
	return err
}

func (frozen) Release() {}

// diskRecord is a DiskFSM that can only be restored.
type diskRecord struct {
	DiskFSM
	path, state string
	applied     Index
	restored    int
	received    []byte
}

func (d *diskRecord) Path() string   { return d.path }
func (d *diskRecord) Applied() Index { return d.applied }

func (d *diskRecord) Receive(_ Index, from io.Reader) (err error) {
	d.received, err = io.ReadAll(from)
	return err
}

func (d *diskRecord) Install(index Index) error {
	if d.received == nil {
		return fs.ErrNotExist
	}
	d.state = string(d.received)
	d.applied = index
	d.restored++
	return d.Discard()
}

func (d *diskRecord) Discard() error {
	d.received = nil
	return nil
}

// faultyStore is a store in memory whose disk can be full.
type faultyStore struct {
	LogStore
	full     atomic.Bool
	refusals atomic.Int32
}

func newMemStore() *faultyStore { return &faultyStore{LogStore: raft.NewInmemStore()} }

func (f *faultyStore) setFull(full bool) { f.full.Store(full) }
func (f *faultyStore) refused() int      { return int(f.refusals.Load()) }

func (f *faultyStore) StoreLogs(logs []*raft.Log) error {
	if f.full.Load() {
		f.refusals.Add(1)
		return syscall.ENOSPC
	}
	return f.LogStore.StoreLogs(logs)
}

func (f *faultyStore) SetUint64(key []byte, v uint64) error {
	if f.full.Load() {
		return syscall.ENOSPC
	}
	return f.LogStore.SetUint64(key, v)
}
