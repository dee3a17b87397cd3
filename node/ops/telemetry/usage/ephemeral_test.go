package usage

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// machine runs ephemeral nodes on one data directory. Like the cluster, it counts each of a node's reports once.
type machine struct {
	t     *testing.T
	dir   string
	boot  uint64
	marks map[string]uint64
	total uint64
}

// start runs a node whose commits return err. They take effect unless err is errdefs.ErrNoLeader.
func (m *machine) start(node state.NodeID, err error) (_ *Meter, stop func()) {
	m.boot++
	commit := func(_ context.Context, h Hour) error {
		if key := fmt.Sprint(node, h.Boot); err != errdefs.ErrNoLeader && h.Seq() > m.marks[key] {
			m.marks[key] = h.Seq()
			m.total += h.Rows[0].Invocations
		}
		return err
	}
	meter := NewMeter(EphemeralPeriod)
	j, failed := Open(Config{Dir: m.dir, Boot: m.boot, Ephemeral: node, Commit: commit, Clock: clock.System{}}, meter)
	if failed != nil {
		m.t.Fatal(failed)
	}
	ctx, cancel := context.WithCancel(m.t.Context())
	done := make(chan error, 1)
	go func() { done <- j.Run(ctx) }()
	return meter, func() {
		cancel()
		if err := <-done; err != nil {
			m.t.Error(err)
		}
	}
}

func TestEphemeralNodeCommitsWithinMinutesAndWhenItStops(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testenv.FakeTime(t, func(t *testing.T) {
		m := &machine{t: t, dir: dir, marks: map[string]uint64{}}
		meter, stop := m.start("a", nil)
		for want := range uint64(3) {
			meter.Add(sample("f"), time.Now())
			time.Sleep(EphemeralPeriod + closeDelay + flushEvery) // virtual time
			synctest.Wait()
			if m.total != want+1 {
				t.Errorf("%d calls are committed, want %d", m.total, want+1)
			}
		}
		meter.Add(sample("f"), time.Now())
		if stop(); m.total != 4 {
			t.Errorf("%d of 4 calls are committed after the stop", m.total)
		}
	})
}

func TestMachineThatJoinsAgainCountsEachCallOnce(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]error{"succeeds": nil, "fails": errdefs.ErrNoLeader, "gets no response": errdefs.ErrOutcomeUnknown} {
		for _, next := range []state.NodeID{"a", "b"} {
			m := &machine{t: t, dir: t.TempDir(), marks: map[string]uint64{}}
			meter, stop := m.start("a", last)
			meter.Add(sample("f"), time.Now().Add(-EphemeralPeriod))
			meter.Add(sample("f"), time.Now())
			stop()
			_, stop = m.start(next, nil)
			if stop(); m.total != 2 {
				t.Errorf("the last commit of a %s, and %s follows: %d of 2 calls are committed", name, next, m.total)
			}
		}
	}
}
