package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/covey-dev/covey/test/testenv"
)

// maxDaemonMemory is what a daemon may allocate, whatever the size of the store.
const maxDaemonMemory = 128 << 20

func TestIntegrationGrownVoterReturnsAndIsReplaced(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, testenv.Size(smallCluster(), largeCluster()))
	peak := c.watchMemory()
	m := c.follower()
	copies := m.copiesBegun()
	m.end(syscall.SIGKILL)
	wait(t.Context(), testenv.Size(5*time.Second, 5*time.Minute))
	start := time.Now()
	c.check(m.start())
	c.awaitHealthy()
	t.Logf("the voter caught up in %v", time.Since(start).Round(time.Second))
	if n := m.copiesBegun() - copies; n != 0 {
		t.Errorf("it took %d copies", n)
	}

	size := c.eventsGroup().Store.Bytes
	c.check(m.destroy())
	start = time.Now()
	c.rejoin(m)
	c.awaitCopy(0.3)
	c.deleteFormer(m)
	c.awaitHealthy()
	t.Logf("its replacement was a voter after %v; its %d MiB need %v on the link", time.Since(start).Round(time.Second), size>>20, c.link.carry(size).Round(time.Second))
	if n := m.copiesBegun() - copies; n != 1 {
		t.Errorf("it took %d copies", n)
	}
	c.awaitWrites()
	c.checkRecovered()
	t.Logf("the largest daemon had %d MiB", peak()>>20)
	if peak() > maxDaemonMemory {
		t.Error("that is too much")
	}
}

func TestIntegrationGrownCopySurvivesFaults(t *testing.T) {
	testenv.Slow(t)
	c := newCluster(t, testenv.Size(smallCluster(), largeCluster()))
	m := c.follower()
	c.check(m.destroy())
	c.rejoin(m)

	c.awaitCopy(0.2)
	m.end(syscall.SIGKILL)
	c.check(m.start())

	c.awaitNextCopy(m)
	sender := c.leader()
	sender.end(syscall.SIGKILL)
	c.check(sender.start())

	c.awaitNextCopy(m)
	sender = c.leader()
	sender.signal(syscall.SIGSTOP)
	testenv.Eventually(t, "the receiver gives up", m.checkNoCopyLeft)
	sender.signal(syscall.SIGCONT)

	// The last steps take milliseconds, so each run hits another.
	const received = "received a copy of the state"
	before := m.logged(received)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for m.logged(received) == before && ctx.Err() == nil {
		wait(ctx, time.Millisecond)
	}
	m.end(syscall.SIGKILL)
	c.check(m.start())

	c.deleteFormer(m)
	c.awaitHealthy()
	c.awaitWrites()
	c.checkRecovered()
}

// A copy passes from this build to the previous one, and back.
func TestIntegrationGrownClusterUpgrades(t *testing.T) {
	testenv.Slow(t)
	given := testenv.Size(smallCluster(), largeCluster())
	given.returnsTo = previousBuild(t)
	c := newCluster(t, given)
	for _, program := range []string{given.returnsTo, c.currentBuild()} {
		m := c.follower()
		c.check(m.destroy())
		m.program = program
		c.replace(m)
		c.awaitHealthy()
		c.rollTo(program)
		c.awaitWrites()
	}
	c.checkRecovered()
}

func TestIntegrationGrownByThePreviousBuildUpgrades(t *testing.T) {
	testenv.Slow(t)
	given := testenv.Size(smallCluster(), largeCluster())
	given.earlierBuild = previousBuild(t)
	c := newCluster(t, given)
	c.awaitWrites()
	c.rollTo(c.currentBuild())
	c.awaitWrites()
	c.checkRecovered()
}

func (c *cluster) currentBuild() string { return filepath.Join(c.bin, "covey") }

func previousBuild(t *testing.T) string {
	needTools(t)
	return testenv.OtherBuild(t, "build-previous")
}

// rollTo restarts the nodes with a program, one at a time.
func (c *cluster) rollTo(program string) {
	for _, m := range c.nodes {
		if m.program != program {
			m.end(syscall.SIGTERM)
			m.program = program
			c.check(m.start())
			c.awaitHealthy()
		}
	}
}

func (c *cluster) leader() (m *machine) {
	testenv.Eventually(c.t, "find the events leader", func() (err error) {
		m, err = c.eventsLeader()
		return err
	})
	return m
}

func (c *cluster) follower() *machine {
	return c.nodes[(slices.Index(c.nodes, c.leader())+1)%len(c.nodes)]
}

// awaitCopy waits until the status shows that a part of a copy has been sent.
func (c *cluster) awaitCopy(part float64) {
	c.t.Helper()
	testenv.Within(c.t, waitTimeout, "a copy makes progress", func() error {
		group := c.eventsGroup()
		for _, l := range group.Behind {
			if float64(l.SentBytes) > part*float64(l.CopyBytes) && !l.Stalled {
				return nil
			}
		}
		return fmt.Errorf("the group is %+v", group)
	})
}

func (c *cluster) awaitNextCopy(m *machine) {
	c.t.Helper()
	before := m.copiesBegun()
	testenv.Until(c.t, "another copy begins", func() bool { return m.copiesBegun() > before })
}

// checkRecovered checks the data, that all replicas agree, and that the recovery has left nothing behind.
func (c *cluster) checkRecovered() {
	c.t.Helper()
	c.checkGrownData(c.client(c.leader()))
	last := c.gauge(c.leader(), "applied_index")
	for _, m := range c.nodes {
		testenv.Eventually(c.t, m.name+" has only one copy", m.checkNoCopyLeft)
		testenv.Until(c.t, m.name+" agrees with the others", func() bool { return c.gauge(m, "agreed_index") >= last })
		if m.logged("replica is damaged") > 0 {
			c.t.Errorf("%s needed a repair", m.name)
		}
	}
	c.reportCrashes()
}

// gauge reads a metric of the events group.
func (c *cluster) gauge(m *machine, name string) (value float64) {
	testenv.Eventually(c.t, "read "+name, func() error {
		text, err := c.ask(m, "/metrics")
		_, rest, _ := strings.Cut(text, "\ncovey_group_"+name+`{group="events"} `)
		_, missing := fmt.Sscan(rest, &value)
		return errors.Join(err, missing)
	})
	return value
}

func (m *machine) checkNoCopyLeft() error {
	received, _ := filepath.Glob(filepath.Join(m.dir, "raft/events/events.db.*")) // the patterns are valid
	sent, _ := filepath.Glob(filepath.Join(m.dir, "raft/events/tmp/*"))
	if left := append(received, sent...); len(left) > 0 {
		return fmt.Errorf("found %v", left)
	}
	return nil
}

func (m *machine) copiesBegun() int { return m.logged("receiving a copy of the state") }

func (m *machine) logged(message string) int {
	text, _ := os.ReadFile(m.log) // a missing log has no message
	return strings.Count(string(text), message)
}

// watchMemory samples the daemons' anonymous memory. The returned function stops that, and returns the peak.
func (c *cluster) watchMemory() func() uint64 {
	ctx, cancel := context.WithCancel(c.t.Context())
	var sampling sync.WaitGroup
	var peak uint64
	sampling.Go(func() {
		for ; ctx.Err() == nil; wait(ctx, 100*time.Millisecond) {
			for _, m := range c.nodes {
				peak = max(peak, m.memory())
			}
		}
	})
	return func() uint64 {
		cancel()
		sampling.Wait()
		return peak
	}
}

// memory returns 0 if the daemon is not running.
func (m *machine) memory() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	proc, err := procfs.NewProc(m.proc.Process.Pid)
	if err != nil {
		return 0
	}
	status, _ := proc.NewStatus()
	return status.RssAnon
}
