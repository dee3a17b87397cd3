package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/grown"
	"github.com/covey-dev/covey/test/netns"
	"github.com/covey-dev/covey/test/testenv"
)

// ballastBytes is the size of the items that fill a cluster. They go to a table that retains no changes for long.
const ballastBytes = 50_000

func TestIntegrationGrownUntilFull(t *testing.T) {
	testenv.Slow(t)
	previous := previousBuild(t)
	given := testenv.Size(smallCluster(), largeCluster())
	given.disk = testenv.Size[int64](700<<20, 4600<<20)
	given.link.mbit = 1000
	given.returnsTo = previous
	c := newCluster(t, given)
	_, err := c.admin.PutSource(t.Context(), grown.App, "table", grown.Quiet, wire.SourceSpec{RetentionMS: 1000}, 0)
	c.check(err)
	ballast := c.fillUntilRefused()

	// Whatever frees space goes on, beside writers that are being refused.
	messages, err := c.admin.Receive(t.Context(), grown.App, grown.Queue, wire.ReceiveRequest{Max: 1, WaitMS: 20_000})
	c.check(err)
	c.check(c.admin.Settle(t.Context(), grown.App, grown.Queue, wire.Settlement{Lease: messages[0].Lease, Verdict: "done"}))
	c.data.Messages--
	c.checkObjectsAndBacklog(c.admin)
	c.checkObjectsLeaveRoom()

	m := c.follower()
	c.check(m.destroy())
	c.replace(m)
	c.awaitHealthy()
	current := m.program
	c.rollTo(previous)
	c.rollTo(current)
	c.checkRecovered()

	backup, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	c.check(err)
	defer backup.Close()
	_, err = c.client(c.leader()).Backup(t.Context(), backup)
	c.check(err)

	c.checkScheduledBackup()

	c.awaitProblem("the event store is full")
	inParallel(ballast/4, func(n int) bool {
		if err := c.admin.DeleteItem(t.Context(), grown.App, grown.Quiet, grown.Key(n), client.ItemWrite{}); err != nil {
			t.Error(err)
		}
		return !t.Failed()
	})
	testenv.Eventually(t, "the refusal ends", func() error {
		_, err := c.admin.PutItem(t.Context(), grown.App, grown.Quiet, "again", nil, client.ItemWrite{})
		return err
	})
	c.restore(backup)
}

// inParallel calls do for each number below count, until it returns false.
func inParallel(count int, do func(n int) bool) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range 32 {
		workers.Go(func() {
			for more := true; more; {
				n := int(next.Add(1) - 1)
				more = n < count && do(n)
			}
		})
	}
	workers.Wait()
}

// fillUntilRefused writes until the store is full, and its change records have expired. It returns
// about how many items it has written.
func (c *cluster) fillUntilRefused() (written int) {
	leader := c.leader()
	warned := false
	for accepted := time.Now(); time.Since(accepted) < 20*time.Second; {
		var stored atomic.Int64
		inParallel(200, func(n int) bool {
			status, body := c.item(leader, http.MethodPut, grown.Quiet, grown.Key(written+n), bytes.Repeat(grown.Value(n, 0), ballastBytes/grown.ValueBytes))
			if status == http.StatusOK {
				stored.Add(1)
			} else if status == http.StatusInsufficientStorage && !bytes.Contains(body, []byte("needs")) {
				c.t.Errorf("the refusal does not say what is needed: %s", body)
			}
			return status == http.StatusOK
		})
		if stored.Load() == 0 {
			wait(c.t.Context(), time.Second)
			continue
		}
		written += int(stored.Load())
		accepted = time.Now()
		warned = warned || c.findProblem("the event store is almost full") == nil
		if int64(written)*ballastBytes > c.disk {
			c.t.Fatal("the cluster never refuses")
		}
	}
	c.awaitProblem("the event store is full")
	if !warned {
		c.t.Error("no warning came first")
	}
	c.t.Logf("disks of %d MiB took a store of %d MiB", c.disk>>20, c.eventsGroup().Store.Bytes>>20)
	return written
}

func (c *cluster) awaitProblem(text string) {
	c.t.Helper()
	testenv.Eventually(c.t, text, func() error { return c.findProblem(text) })
}

func (c *cluster) findProblem(text string) error {
	status, err := c.admin.Status(c.t.Context())
	if err == nil && !slices.ContainsFunc(status.Problems, func(a wire.Alert) bool { return strings.Contains(a.Text, text) }) {
		return fmt.Errorf("the problems are %v", status.Problems)
	}
	return err
}

// checkObjectsLeaveRoom checks that blobs cannot take the space of the second copy.
func (c *cluster) checkObjectsLeaveRoom() {
	data := make([]byte, 4<<20)
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	err := c.admin.PutObject(c.t.Context(), grown.App, grown.Bucket, "large", "", open, int64(len(data)))
	if err == nil {
		c.t.Error("a full cluster has accepted a large object")
	}
}

func (c *cluster) checkScheduledBackup() {
	_, err := c.admin.PutBackupSchedule(c.t.Context(), wire.BackupSchedule{Destination: c.t.TempDir(), EveryMS: 24 * time.Hour.Milliseconds(), Keep: 1})
	c.check(err)
	testenv.Within(c.t, waitTimeout, "a scheduled backup", func() error {
		b, err := c.admin.BackupSchedule(c.t.Context())
		if err == nil && (len(b.Files) == 0 || b.Files[0].Bytes == 0) {
			return fmt.Errorf("the schedule is %+v", b)
		}
		return err
	})
	c.check(c.admin.DeleteBackupSchedule(c.t.Context()))
}

// restore destroys the cluster, and restores a backup on one of its disks after some failed attempts.
func (c *cluster) restore(backup *os.File) {
	for _, m := range c.nodes {
		c.check(m.destroy())
	}
	m := c.nodes[0]
	size, err := backup.Seek(0, io.SeekEnd)
	c.check(err)
	restore := func(r io.Reader) error { return m.run(m.command(c.t.Context(), "backup", "restore", "-"), r) }
	part := func(n int64) io.Reader { return io.NewSectionReader(backup, 0, n) }
	wantError := func(err error, text string) {
		c.t.Helper()
		if err == nil || !strings.Contains(err.Error(), text) {
			c.t.Fatalf("got %v, want an error with %q", err, text)
		}
	}

	c.check(m.resizeDisk(size / 2))
	wantError(restore(part(size)), "more than is free")
	c.check(m.resizeDisk(c.disk))
	wantError(restore(part(size-2048)), "incomplete")
	if left := raftlog.DiskUsage(m.dir); left > 1<<20 {
		c.t.Errorf("a failed restore has left %d bytes", left)
	}
	for _, n := range []int64{size / 2, size - 2048} {
		killed := m.command(c.t.Context(), "backup", "restore", "-")
		wantError(m.run(killed, io.MultiReader(part(n), killer{killed})), "killed")
		wantError(m.run(m.command(c.t.Context(), "start", "--init"), nil), "has not finished")
	}
	c.check(restore(part(size)))
	wantError(restore(part(size)), "already")

	c.check(m.joined())
	testenv.Within(c.t, waitTimeout, "the restored node is ready", func() error { return c.ready(m) })
	c.readToken(m)
	c.checkGrownData(c.client(m))
	c.reportCrashes()
}

// killer is an input that kills the command that reads up to it.
type killer struct{ cmd *exec.Cmd }

// Read sends the signal before it ends the input, so the command never sees that end.
func (k killer) Read([]byte) (int, error) {
	if err := k.cmd.Process.Kill(); err != nil {
		return 0, err
	}
	return 0, io.EOF
}

// command returns a command that works on the machine's data directory.
func (m *machine) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, m.program, append(args, "--name", m.name, "--data-dir", m.dir, "--advertise", m.addr.String())...)
	cmd.Env = []string{clockVariable + "=" + m.clock}
	return cmd
}

// run runs a command on the machine. The error includes its output.
func (m *machine) run(cmd *exec.Cmd, input io.Reader) error {
	var out bytes.Buffer
	cmd.Stdin = input
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := errors.Join(netns.Start(m.ns, cmd), cmd.Wait()); err != nil {
		return fmt.Errorf("%w: %s", err, &out)
	}
	return nil
}
