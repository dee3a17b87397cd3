package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// On a full disk, functions keep running and changes fail with 507. Once space is
// freed, changes succeed without a restart.
func TestIntegrationFullDiskRefusesChangesAndHeals(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	t.Parallel()
	n := newNode(t, "node-1")
	n.mountDisk("320m")
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	c.deploy("noted", wire.FunctionSpec{})
	cl := c.once()
	mustCall(t, cl, "noted", ledger.Order{Op: ledger.OpNote}, nil)

	filler := filepath.Join(n.dir, "filler")
	fill(t, filler)
	refused := func(want bool) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := cl.PutAlias(ctx, "default", "noted", "probe", wire.AliasChange{Version: 1}, 0)
		p := problem(err)
		switch {
		case want && err == nil:
			return errors.New("a change was accepted on a full disk")
		case want && (p == nil || p.Status != http.StatusInsufficientStorage):
			return fmt.Errorf("a change on a full disk: %w", err)
		case want:
			return nil
		}
		return err
	}
	await(t, 20*time.Second, "changes are refused", func() error { return refused(true) })
	_, err := cl.Upload(t.Context(), func() (io.ReadCloser, error) { return os.Open(coveyBin) }, size(t, coveyBin))
	if p := problem(err); p == nil || p.Status != http.StatusInsufficientStorage {
		t.Errorf("an upload on a full disk: %v", err)
	}
	for range 10 {
		mustCall(t, cl, "noted", ledger.Order{Op: ledger.OpNote}, nil)
	}
	if s, err := c.status(n); err != nil || !s.Quorum {
		t.Errorf("status on a full disk: %+v, %v", s, err)
	}
	c.awaitOutput(t, "critical problem: node-1: its disk is full", "status")
	pid := n.pid()
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	await(t, 30*time.Second, "changes are taken again", func() error { return refused(false) })
	n.awaitGoodStatus()
	if n.pid() != pid || n.running() == nil {
		t.Error("the node was restarted")
	}
	c.deploy("noted", wire.FunctionSpec{})
	// Partial writes must not prevent a restart.
	n.kill()
	n.start()
	mustCall(t, cl, "noted", ledger.Order{Op: ledger.OpNote}, nil)
}

func TestIntegrationDeletingATableFreesAFullDisk(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	t.Parallel()
	n := newNode(t, "node-1")
	n.mountDisk("320m")
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	c.covey("--data-dir", n.dir, "table", "create", "big/data")
	c.covey("--data-dir", n.dir, "table", "create", "small/data")
	c.covey("--data-dir", n.dir, "app", "limits", "big", "--max-storage", "1GiB")
	cl, count := c.once(), 0
	put := func(app string) error {
		count++
		_, err := cl.PutItem(t.Context(), app, "data", fmt.Sprint(count), make([]byte, 60<<10), client.ItemWrite{})
		return err
	}
	for count < 2000 && n.freeSpace() > 190<<20 {
		_ = put("big") // refused from 192 MiB on
	}
	testenv.Until(t, "the disk is full", func() bool {
		p := problem(put("big"))
		return p != nil && p.Status == http.StatusInsufficientStorage
	})
	c.covey("--data-dir", n.dir, "app", "delete", "big", "--yes")
	testenv.Eventually(t, "writes resume", func() error { return put("small") })
}

func TestIntegrationFullDisksDeleteNothingAndOnlyAMajorityStopsWrites(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	t.Parallel()
	c := &cluster{t: t}
	for i := range 3 {
		n := newNode(t, fmt.Sprint("node-", i+1))
		n.mountDisk("2g")
		if i == 0 {
			n.start("--init")
			c.token = adminToken(t, n)
		} else {
			n.start("--join", c.joinToken())
		}
		c.nodes = append(c.nodes, n)
	}
	c.awaitHealthy(3, testenv.Timeout)
	first := c.nodes[0] // it leads both groups
	cl := c.once(first)
	do := func(command string) {
		testenv.Eventually(t, command, func() error {
			_, err := covey(append([]string{"--data-dir", first.dir}, strings.Fields(command)...)...)
			return err
		})
	}
	put := func() error {
		_, err := cl.PutItem(t.Context(), "default", "ledger", "key", []byte(strings.Repeat(rand.Text(), 1000)), client.ItemWrite{})
		return err
	}
	retainsFirst := func(table string) bool {
		var page *wire.StreamRecords
		testenv.Poll(t, func() (err error) {
			page, err = cl.Read(t.Context(), "default", "table", table, client.ReadQuery{From: 1, Max: 1})
			return err
		})
		return len(page.Items) == 1 && page.Items[0].Position == 1
	}
	do("table create ledger --retention 720h")
	do("table create spare --retention 720h")
	for range 100 {
		testenv.Poll(t, put)
	}

	first.leaveFree(110 << 20)
	c.awaitOutput(t, "node-1 lacks disk space for the events group", "status")
	c.awaitOutput(t, "node-1 lacks disk space for the control group", "status")
	if s, err := c.status(first); err != nil || s.FaultTolerance != 0 || s.MayRestart {
		t.Errorf("status: %+v, %v", s, err)
	}
	testenv.Poll(t, put)
	for _, command := range []string{"bucket create data", "queue create jobs", "queue send jobs -d 1", "item put spare:a 1", "item put spare:b 1"} {
		do(command)
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(rand.Reader, 4<<20)), nil }
	testenv.Poll(t, func() error { return cl.PutObject(t.Context(), "default", "data", "key", "", open, 4<<20) })
	c.deploy("noted", wire.FunctionSpec{}, first)

	c.nodes[1].leaveFree(110 << 20)
	c.awaitOutput(t, "covey table create default/ledger --replace --retention", "status")
	testenv.Until(t, "both groups refuse growth", func() bool {
		full := func(err error) bool {
			return problem(err) != nil && problem(err).Status == http.StatusInsufficientStorage
		}
		_, err := cl.PutSource(t.Context(), "default", "queue", rand.Text(), wire.SourceSpec{}, 0)
		return full(err) && full(put())
	})
	do("table create spare --replace --retention 1s --yes")
	testenv.Until(t, "the shorter retention applies", func() bool { return !retainsFirst("spare") })
	if !retainsFirst("ledger") { // the same pass has looked at it
		t.Error("change records are gone before their retention has ended")
	}
	for _, command := range []string{"queue purge jobs --yes", "item delete spare:a", "object delete data:key", "table delete ledger --yes"} {
		do(command)
	}
}

// leaveFree shrinks a disk from mountDisk, which unlike filling it takes no memory.
func (n *node) leaveFree(bytes int64) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(n.dir, &fs)
	size := int64(fs.Blocks-fs.Bfree)*fs.Bsize + bytes
	if err := errors.Join(err, syscall.Mount("tmpfs", n.dir, "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", size))); err != nil {
		n.t.Fatal(err)
	}
}

func TestIntegrationBackupOutlivesDeletesOnALowDisk(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	t.Parallel()
	n := newNode(t, "node-1")
	n.mountDisk("400m")
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	c.covey("--data-dir", n.dir, "bucket", "create", "shop/data")
	cl := c.once()
	put := func(size int64) {
		open := func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(rand.Reader, size)), nil }
		testenv.Poll(t, func() error { return cl.PutObject(t.Context(), "shop", "data", rand.Text(), "", open, size) })
	}
	for range 6 { // more than the socket buffers hold
		put(4 << 20)
	}
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		_, err := cl.Backup(t.Context(), w)
		w.CloseWithError(err)
	}()
	if _, err := io.CopyN(io.Discard, r, 2<<20); err != nil {
		t.Fatal(err)
	}
	put(8 << 10) // not in the backup
	c.covey("--data-dir", n.dir, "app", "delete", "shop", "--yes")
	testenv.Until(t, "a blob is collected", func() bool { return !strings.Contains(c.metricsText(), "covey_blob_collected_total 0\n") })
	if rest, err := io.Copy(io.Discard, r); err != nil || rest < 22<<20 {
		t.Errorf("the backup ended after %d more bytes: %v", rest, err)
	}
}

// fill writes a file until the disk is full.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for chunk := make([]byte, 1<<20); len(chunk) > 0; {
		if _, err := f.Write(chunk); errors.Is(err, syscall.ENOSPC) {
			chunk = chunk[:len(chunk)/2]
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func size(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}

// mountDisk gives the node a small file system of its own.
func (n *node) mountDisk(size string) {
	t := n.t
	t.Helper()
	if err := os.Mkdir(n.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", n.dir, "tmpfs", 0, "mode=700,size="+size); err != nil {
		t.Fatalf("mount a small disk: %v", err)
	}
	t.Cleanup(func() { // after the daemon has ended, before the folder is deleted
		if n.running() != nil {
			n.kill()
		}
		// Instances keep the mount briefly after the daemon exits.
		await(t, 10*time.Second, "unmount the small disk", func() error { return syscall.Unmount(n.dir, 0) })
	})
}
