package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// A node with 512 MiB and default flags serves one app while strangers and another app try
// to exhaust its memory and its disk.
func TestIntegrationGreedyNeighbors(t *testing.T) {
	testenv.Slow(t)
	greedyNeighbors(t, 3*time.Second)
}

func TestSoakGreedyNeighbors(t *testing.T) {
	testenv.Slow(t)
	greedyNeighbors(t, time.Minute)
}

func greedyNeighbors(t *testing.T, duration time.Duration) {
	testenv.Root(t)
	n := newNode(t, "node-1")
	limited, peakFile := n.limitMemory(512 << 20)
	n.mountDisk("400m")
	// Unlike a real disk, tmpfs counts as its writer's memory. Write the reserve file and
	// the code from outside the cgroup.
	n.start("--init")
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	deployNeighbors(c)
	n.kill()
	n.bin = limited
	n.start("--node-memory", "0", "--normal-priority=false") // undoes the harness's settings
	for _, op := range modestWork(t.Context(), c.once()) {
		testenv.Poll(t, op)
	}

	ctx, stop := context.WithTimeout(t.Context(), duration+2*testenv.Timeout)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	repeat := func(workers int, pause time.Duration, work func()) {
		for range workers {
			load.Go(func() {
				for backoff.Sleep(ctx, pause) {
					work()
				}
			})
		}
	}
	attack(ctx, c, repeat)
	var total, failed atomic.Int64
	for _, op := range modestWork(t.Context(), c.once()) {
		repeat(2, 10*time.Millisecond, func() {
			total.Add(1)
			if err := op(); err != nil && failed.Add(1) < 10 {
				t.Log(err)
			}
		})
	}
	end := time.Now().Add(duration)
	for _, metric := range []string{`inflight_refused_total{share="client"}`, `inflight_refused_total{share="app"}`, `quota_refused_total{app="bad"}`} {
		testenv.Until(t, "the attack shows in "+metric, func() bool { return strings.Contains(c.metricsText(), metric) })
	}
	time.Sleep(time.Until(end))                   // sleeps while the attack lasts
	for total.Load() < 1000 && ctx.Err() == nil { // fewer cannot show 99.9%
		backoff.Sleep(ctx, 100*time.Millisecond)
	}
	stop()
	load.Wait()

	peak, _ := os.ReadFile(peakFile) // older kernels lack it
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid()))
	t.Logf("%d of %d operations failed; cgroup peak %s bytes; daemon %s; %q", failed.Load(), total.Load(), bytes.TrimSpace(peak),
		regexp.MustCompile(`VmHWM.*`).Find(status), regexp.MustCompile(`(inflight|quota)_refused_total\{.*`).FindAllString(c.metricsText(), -1))
	if failed.Load()*1000 > total.Load() {
		t.Error("fewer than 99.9% of the other app's operations succeeded")
	}
	full := n.freeSpace()
	c.covey("--data-dir", c.nodes[0].dir, "app", "delete", "bad", "--yes")
	testenv.Until(t, "the disk space is freed", func() bool { return n.freeSpace() > full+16<<20 })
	testenv.Until(t, "the budget is released", func() bool { return strings.Contains(c.metricsText(), "covey_inflight_bytes 0\n") })
}

func deployNeighbors(c *cluster) {
	for name, program := range map[string]string{"good/echo": "echo", "bad/caller": "greedy", "bad/storer": "greedy", "bad/sleeper": "greedy"} {
		nodetest.Deploy(c.t, c.client(), name, filepath.Join(filepath.Dir(coveyBin), program), wire.FunctionSpec{MemoryBytes: 64 << 20})
	}
	c.covey("--data-dir", c.nodes[0].dir, "trigger", "create", "good/open", "echo", "--route", "POST /open", "--auth", "public")
	c.covey("--data-dir", c.nodes[0].dir, "bucket", "create", "bad/trash")
	for _, kind := range []string{"bucket", "queue", "table"} {
		c.covey("--data-dir", c.nodes[0].dir, kind, "create", "good/data")
	}
	for _, op := range modestWork(c.t.Context(), c.once()) {
		testenv.Poll(c.t, op)
	}
}

// modestWork returns the operations of the well-behaved app.
func modestWork(ctx context.Context, cl *client.Client) []func() error {
	return []func() error{
		func() error {
			_, err := cl.Invoke(ctx, &client.Call{App: "good", Function: "echo", Body: make([]byte, 100)})
			return err
		},
		func() error {
			_, err := cl.Publish(ctx, "good", "queue", "data", wire.Publication{})
			return err
		},
		func() error {
			_, err := cl.PutItem(ctx, "good", "data", "key", []byte("value"), client.ItemWrite{})
			return err
		},
		func() error {
			object := fmt.Sprintf("%8192d", time.Now().UnixNano())
			return cl.PutObject(ctx, "good", "data", "key", "", func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(object)), nil }, 8192)
		},
	}
}

// attack starts unfinished bodies on a public route and on the gossip port, large host
// calls, and a function that fills its bucket.
func attack(ctx context.Context, c *cluster, repeat func(int, time.Duration, func())) {
	n, cl, zeros := c.nodes[0], c.once(), make([]byte, 20<<20)
	status, err := c.status(n)
	if err != nil {
		c.t.Fatal(err)
	}
	stall := func(address string, head []byte, size int) {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		_, _ = (&net.Buffers{head, zeros[:size-64]}).WriteTo(conn) // the node may hang up
		backoff.Sleep(ctx, 5*time.Second)
	}
	post := fmt.Appendf(nil, "POST /app/good/open HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", 6<<20)
	repeat(170, time.Millisecond, func() { stall(n.api, post, 6<<20) })
	// memberlist's label, then the header of an encrypted message.
	gossip := binary.BigEndian.AppendUint32(fmt.Appendf(nil, "\xf4%c%s\x0a", len(status.ClusterID), status.ClusterID), 20<<20)
	repeat(45, time.Millisecond, func() { stall(n.gossip, gossip, 20<<20) })
	repeat(4, 100*time.Millisecond, func() { _, _ = cl.Invoke(ctx, &client.Call{App: "bad", Function: "caller"}) })
	repeat(1, 20*time.Millisecond, func() { _, _ = cl.Invoke(ctx, &client.Call{App: "bad", Function: "storer", Body: []byte("store")}) })
}

// limitMemory returns a program that runs the daemon and its instances in a cgroup, and
// the file with the cgroup's peak usage.
func (n *node) limitMemory(limit int) (bin, peakFile string) {
	parent, limitFile, peakFile := "/sys/fs/cgroup", "memory.max", "memory.peak"
	own, _ := os.ReadFile("/proc/self/cgroup")
	if v1 := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own); v1 != nil {
		parent, limitFile, peakFile = "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.max_usage_in_bytes"
		if _, err := os.Stat(parent + string(v1[1])); err == nil {
			parent += string(v1[1])
		}
	}
	dir, err := os.MkdirTemp(parent, "limited-")
	if err != nil {
		testenv.Missing(n.t, "a writable memory cgroup: "+err.Error())
	}
	n.t.Cleanup(func() { testenv.Eventually(n.t, "remove the cgroup", func() error { return removeCgroup(dir) }) })
	bin = filepath.Join(n.t.TempDir(), "limited")
	script := fmt.Appendf(nil, "#!/bin/sh -e\necho %d >%q/%s\necho $$ >%[2]q/cgroup.procs\nexec %[4]q \"$@\"\n", limit, dir, limitFile, coveyBin)
	if err := os.WriteFile(bin, script, 0o700); err != nil {
		n.t.Fatal(err)
	}
	return bin, filepath.Join(dir, peakFile)
}

func removeCgroup(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, removeCgroup(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(err, os.Remove(dir))
}

func (n *node) freeSpace() int64 {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(n.dir, &fs); err != nil {
		n.t.Fatal(err)
	}
	return int64(fs.Bavail) * fs.Bsize
}

// metricsText returns the first node's metrics.
func (c *cluster) metricsText() string {
	resp, err := http.DefaultClient.Do(&http.Request{
		URL:    &url.URL{Scheme: "http", Host: c.nodes[0].api, Path: "/metrics"},
		Header: http.Header{"Authorization": {"Bearer " + c.token}},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // callers poll
	return string(text)
}
