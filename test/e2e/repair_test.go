package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

const firstSegment = "raft/events/log/00000000000000000001.log"

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// awaitTolerance waits until n reports two leaders and the given fault tolerance.
func (c *cluster) awaitTolerance(n *node, want int) {
	c.t.Helper()
	await(c.t, 2*formTime, fmt.Sprint("a fault tolerance of ", want), func() error {
		s, err := c.status(n)
		if err == nil && (s.FaultTolerance != want || s.Groups[0].Leader == "" || s.Groups[1].Leader == "") {
			err = fmt.Errorf("it is %d: %+v", s.FaultTolerance, s.Groups)
		}
		return err
	})
}

// putItems writes items to the table "kept", and checkItems reads them back.
func (c *cluster) putItems(n *node, count int) {
	c.t.Helper()
	cl := c.client(n)
	for i := range count {
		await(c.t, time.Minute, "a write", func() error {
			_, err := cl.PutItem(c.t.Context(), "default", "kept", fmt.Sprint(i), fmt.Appendf(nil, `"value %d"`, i), client.ItemWrite{})
			return err
		})
	}
}

func (c *cluster) checkItems(n *node, count int) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	cl := c.once(n)
	for i := range count {
		value, _, err := cl.Item(ctx, "default", "kept", fmt.Sprint(i))
		if err != nil {
			return fmt.Errorf("item %d: %w", i, err)
		}
		if want := fmt.Sprintf(`"value %d"`, i); string(value) != want {
			c.t.Errorf("item %d is %s", i, value)
		}
	}
	return nil
}

// serves starts the daemon and reports whether it gets ready and passes test, or exits.
func (n *node) serves(test func() error, flags ...string) (ok bool) {
	n.t.Helper()
	p := n.launch(flags...)
	await(n.t, formTime, n.name+" serves or exits", func() error {
		select {
		case <-p.exited:
			n.mu.Lock()
			defer n.mu.Unlock()
			n.proc = nil
			return nil
		default:
		}
		err := get("http://" + n.api + "/readyz")
		if err == nil && test != nil {
			err = test()
		}
		ok = err == nil
		return err
	})
	return ok
}

// supervise starts the daemon again if it exits, as a service manager would.
func (n *node) supervise() {
	n.t.Helper()
	for range 5 {
		if n.serves(nil) {
			return
		}
	}
	n.t.Fatalf("%s keeps exiting", n.name)
}

// Two nodes acknowledge writes while the third is away, and then one of their logs rots.
// If the damaged node voted for the stale one, the writes would be lost everywhere.
func TestDamagedVoterWaitsForAHealthyQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	damaged, intact, stale := c.nodes[0], c.nodes[1], c.nodes[2]
	c.covey("table", "create", "kept", "--data-dir", damaged.dir)
	c.awaitTolerance(damaged, 1)
	stale.kill()
	c.awaitTolerance(intact, 0)
	c.putItems(damaged, 20)
	damaged.kill()
	intact.kill()
	path := filepath.Join(damaged.dir, firstSegment)
	content, err := os.ReadFile(path)
	check(t, err, testenv.FlipBit(path, bytes.Index(content, []byte("value 10")), 0))

	stale.start()
	if log := damaged.refuses(); !strings.Contains(log, path) || !strings.Contains(log, "covey cluster recover") {
		t.Fatalf("the node names neither the file nor the remedy:\n%s", log)
	}
	intact.start()
	damaged.supervise()
	c.awaitTolerance(damaged, 1)
	kept, err := os.ReadFile(strings.Replace(path, "raft/events", "raft/events.damaged-1", 1))
	if len(kept) != len(content) {
		t.Errorf("%d of the damaged file's %d bytes were kept: %v", len(kept), len(content), err)
	}

	// The founder must not mistake the loss of both groups for a first start.
	damaged.kill()
	check(t, os.RemoveAll(filepath.Join(damaged.dir, "raft")), os.RemoveAll(filepath.Join(damaged.dir, "state")))
	damaged.supervise()
	c.awaitTolerance(damaged, 1)
	intact.kill()
	await(t, time.Minute, "all items", func() error { return c.checkItems(damaged, 20) })
}
