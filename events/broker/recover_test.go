package broker_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/testenv"
)

// TestTheLastNodeKeepsItsEvents permanently loses two of three disks.
func TestTheLastNodeKeepsItsEvents(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newTestCluster(t, 3, clusterOptions{policy: served})
		left, err := f.leader() // the leader has every accepted event
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.broker(left).Append(t.Context(), message(orders, "kept", "")); err != nil {
			t.Fatal(err)
		}
		for _, n := range f.Up() {
			f.kill(n)
		}
		report, err := cluster.Recover(t.Context(), left.Config(), false)
		if err != nil {
			t.Fatal(err)
		}
		found, err := broker.Recover(t.Context(), broker.RecoverConfig{
			Dir: cluster.GroupDir(left.Dir(), "events"), Backup: filepath.Join(left.Dir(), "old-events"),
			MarkFile: cluster.GroupMark(left.Dir(), "events"),
			Self:     raftgroup.Server{ID: report.New[0].ID, Addr: report.New[0].Addr}, Logger: zerolog.Nop(),
		})
		if err != nil || found.Salvaged != nil {
			t.Fatalf("recover: salvaged %v, %v", found.Salvaged, err)
		}
		left.Start()
		left.AwaitReady()
		if got := leaseN(t, f.broker(left), 1)[0].GetMessage().GetId(); got != "kept" {
			t.Errorf("the surviving node has %s, want kept", got)
		}
		if _, err := f.broker(left).Append(t.Context(), message(orders, "new", "")); err != nil {
			t.Fatal(err)
		}
	})
}

// TestMessageThatCrashesTheOnlyNodeIsDeadLettered covers a leader that crashes and
// loses its in-memory leases.
func TestMessageThatCrashesTheOnlyNodeIsDeadLettered(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newTestCluster(t, 1, clusterOptions{policy: func(string) events.Policy {
			return events.Policy{Serve: true, Attempts: 2, Lease: time.Minute}
		}})
		node := f.Up()[0]
		if _, err := f.broker(node).Append(t.Context(), message(orders, "poison", "")); err != nil {
			t.Fatal(err)
		}
		for attempt := uint32(1); attempt <= 2; attempt++ {
			if got := leaseN(t, f.broker(node), 1)[0].GetLease().GetAttempt(); got != attempt {
				t.Errorf("attempt %d is counted as %d", attempt, got)
			}
			f.kill(node)
			node.Start()
			node.AwaitReady()
		}
		testenv.Eventually(t, "dead-letter the message", func() error {
			res, err := f.broker(node).Browse(t.Context(), &eventspb.BrowseRequest{Queue: orders, Dead: true, Max: 10})
			if err == nil && len(res.GetMessages()) != 1 {
				err = fmt.Errorf("there are %d dead letters, want 1", len(res.GetMessages()))
			}
			return err
		})
	})
}

func TestDamagedBackupIsRefused(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newTestCluster(t, 1, clusterOptions{policy: served})
		b := f.broker(f.Up()[0])
		var backup bytes.Buffer
		_, err := b.Append(t.Context(), message(orders, "intact", ""))
		if err := errors.Join(err, b.Backup(t.Context(), &backup)); err != nil {
			t.Fatal(err)
		}
		damaged := bytes.ReplaceAll(backup.Bytes(), []byte("intact"), []byte("rotten"))
		if err := restore(t.TempDir(), bytes.NewReader(damaged)); !errors.Is(err, integrity.ErrDamaged) {
			t.Errorf("got %v, want ErrDamaged", err)
		}
	})
}

// A repair has left the survivor with a term but no entries.
func TestEmptySurvivorBootstrapsAndKeepsARestoredStore(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newTestCluster(t, 1, clusterOptions{policy: served})
		n := f.Up()[0]
		var backup bytes.Buffer
		_, err := f.broker(n).Append(t.Context(), message(orders, "kept", ""))
		if err := errors.Join(err, f.broker(n).Backup(t.Context(), &backup)); err != nil {
			t.Fatal(err)
		}
		f.kill(n)
		cfg := broker.RecoverConfig{
			Dir: cluster.GroupDir(n.Dir(), "events"), MarkFile: cluster.GroupMark(n.Dir(), "events"),
			Self:   raftgroup.Server{ID: raftgroup.NodeID(n.Cluster().ID()), Addr: n.Cluster().PeerAddress()},
			Backup: filepath.Join(n.Dir(), "old-events"), Logger: zerolog.Nop(),
		}
		mark, err := binary.Append(nil, binary.LittleEndian, []uint64{4: 900, 5: 3}) // removed at index 900 in term 3
		if err := errors.Join(err, os.RemoveAll(cfg.Dir), integrity.WriteFile(cfg.MarkFile, mark), restore(cfg.Dir, &backup)); err != nil {
			t.Fatal(err)
		}
		if _, err := broker.Recover(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		n.Start()
		n.AwaitReady()
		if got := leaseN(t, f.broker(n), 1)[0].GetMessage().GetId(); got != "kept" {
			t.Errorf("the survivor has %s, want kept", got)
		}
	})
}

// The store writes late, so it may be empty after a crash. The node's calls may still be running elsewhere.
func TestACrashIsRecognizedWithAnEmptyStore(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newTestCluster(t, 2, clusterOptions{policy: served})
		n := f.Nodes()[1]
		if f.broker(n).MayHaveCalls() {
			t.Error("a new node has calls")
		}
		f.kill(n)
		dir := cluster.GroupDir(n.Dir(), "events")
		if err := errors.Join(os.Remove(filepath.Join(dir, "events.db")), os.RemoveAll(filepath.Join(dir, "idle"))); err != nil {
			t.Fatal(err)
		}
		if n.Start(); !f.broker(n).MayHaveCalls() {
			t.Error("the node assumes that it has stopped its calls")
		}
	})
}

func restore(dir string, backup io.Reader) error {
	return broker.Restore(dir, backup, 0, func(string) {})
}
