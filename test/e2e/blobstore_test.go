package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// faultyStore is a proxy in front of an S3 store.
type faultyStore struct {
	url        string
	down, hung atomic.Bool
	// uploads is how many more blobs it accepts.
	uploads atomic.Int64
}

func newFaultyStore(t *testing.T) *faultyStore {
	target, err := url.Parse(testnet.SeaweedFS(t))
	if err != nil {
		t.Fatal(err)
	}
	f, proxy := &faultyStore{}, httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.hung.Load() {
			_, _ = io.Copy(io.Discard, r.Body) // otherwise the server does not notice that the client is gone
			<-r.Context().Done()
			return
		}
		if f.down.Load() {
			panic(http.ErrAbortHandler)
		} else if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/blobs/") && f.uploads.Add(-1) < 0 {
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusInsufficientStorage)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	f.url = server.URL
	return f
}

// s3Test is a cluster with a function and a bucket of numbered objects.
type s3Test struct {
	*cluster
	objects int
}

const s3ObjectSize = 1 << 20

func s3Object(i int) []byte {
	data := make([]byte, s3ObjectSize)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(data)
	return data
}

func (c *s3Test) put(ctx context.Context, i int) error {
	return c.once(c.nodes[i%len(c.nodes)]).PutObject(ctx, "default", "files", strconv.Itoa(i), "",
		func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(s3Object(i))), nil }, s3ObjectSize)
}

func (c *s3Test) fill(objects int) {
	for ; c.objects < objects; c.objects++ {
		testenv.Poll(c.t, func() error { return c.put(c.t.Context(), c.objects) })
	}
}

// runs calls the function through every node.
func (c *s3Test) runs() {
	for _, n := range c.nodes {
		testenv.Within(c.t, 3*testenv.Timeout, "the function runs", func() error {
			_, err := call(c.t.Context(), c.once(n), "noted", ledger.Order{Op: ledger.OpNote}, nil)
			return err
		})
	}
}

// serves reads each object through a node that did not write it.
func (c *s3Test) serves() {
	c.runs()
	for i := range c.objects {
		var got bytes.Buffer
		testenv.Poll(c.t, func() error {
			got.Reset()
			return c.once(c.nodes[(i+1)%len(c.nodes)]).GetObject(c.t.Context(), "default", "files", strconv.Itoa(i), &got)
		})
		if !bytes.Equal(got.Bytes(), s3Object(i)) {
			c.t.Fatalf("object %d has other content", i)
		}
	}
}

// shows waits until a command prints all of wants.
func (c *s3Test) shows(command string, wants ...string) {
	c.t.Helper()
	testenv.Within(c.t, 3*testenv.Timeout, command, func() error {
		out, err := covey(command, "--data-dir", c.nodes[0].dir)
		for _, want := range wants {
			if !strings.Contains(strings.Join(strings.Fields(fmt.Sprint(out, err)), " "), want) {
				return errors.Join(fmt.Errorf("no %q in %s", want, out), err)
			}
		}
		return nil
	})
}

// fits waits until no node has more than limit bytes of blobs on its disk.
func (c *s3Test) fits(limit int64) {
	for _, n := range c.nodes {
		testenv.Poll(c.t, func() error {
			var total int64
			err := filepath.Walk(filepath.Join(n.dir, "blobs"), func(_ string, info fs.FileInfo, err error) error {
				if err == nil && !info.IsDir() {
					total += info.Size()
				}
				return err
			})
			if total > limit {
				return fmt.Errorf("%s has %d bytes of blobs", n.name, total)
			}
			return err
		})
	}
}

// restart kills all nodes, and starts each with its flags.
func (c *s3Test) restart(wipe bool, flags ...[]string) {
	for _, n := range c.up() {
		n.kill()
	}
	var started []*process
	for i, n := range c.nodes {
		if wipe {
			if err := os.RemoveAll(filepath.Join(n.dir, "blobs")); err != nil {
				c.t.Fatal(err)
			}
		}
		started = append(started, n.launch(flags[i]...))
	}
	for i, p := range started {
		c.nodes[i].awaitReady(p)
	}
}

// The steps build on each other, so that the cluster and the store start once.
func TestIntegrationBlobStore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	store := newFaultyStore(t)
	const credentials = "env AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=" + testnet.S3Key + " AWS_SECRET_ACCESS_KEY="
	withKey := launcher(t, credentials+testnet.S3Secret)
	at := func(path string) string { return "s3://" + path + "?timeout=10m&endpoint=" + store.url }
	cache := testenv.Size(12, 256)
	small := []string{"--runtimes", "plugin", "--blob-cache", fmt.Sprint(cache, "MiB")}
	flagged, other := append([]string{"--blob-store", at("covey/prod")}, small...), append([]string{"--blob-store", at("covey/other")}, small...)

	t.Log("a node refuses a store that does not work, before it creates a cluster")
	for _, mistake := range []struct{ program, url, want string }{
		{withKey, at("absent"), "create the bucket"},
		{launcher(t, credentials+"wrong"), at("covey"), "correct AWS_ACCESS_KEY_ID"},
		{withKey, "s3://covey?endpoint=http://127.0.0.1:1", "check that http://127.0.0.1:1 is up"},
	} {
		dir := filepath.Join(t.TempDir(), "node")
		_, err := run(mistake.program, "start", "--init", "--data-dir", dir, "--blob-store", mistake.url)
		if _, absent := os.Stat(dir); absent == nil || !strings.Contains(fmt.Sprint(err), mistake.want) {
			t.Fatalf("got %v and %v, want %q", err, absent, mistake.want)
		}
	}

	t.Log("one voter's flag migrates the cluster, which resumes after a kill")
	c := &s3Test{cluster: newClusterWith(t, 2, func(int) []string { return small })}
	for _, n := range c.nodes {
		n.bin = withKey
	}
	c.deploy("noted", wire.FunctionSpec{})
	operator{t, c.nodes[0].dir}.do("bucket create files")
	c.fill(cache + 4)
	store.uploads.Store(5)
	c.nodes[1].kill()
	c.nodes[1].start(flagged...)
	c.shows("status", "node-2: it ignores --blob-store, because only a voter")
	c.nodes[0].kill()
	c.nodes[0].start(flagged...)
	c.shows("status", "s3://covey/prod/", ") left", "the blob store is unavailable")
	c.serves()
	c.nodes[0].kill()
	c.nodes[1].kill()
	store.uploads.Store(1 << 40)
	c.restart(false, small, other)
	c.shows("status", "migration done", "node-2: it ignores --blob-store s3://covey/other")

	t.Log("the cluster holds five times its cache size")
	c.fill(5 * cache)
	c.fits(int64(cache) << 20)
	c.serves()
	c.fits(int64(cache) << 20)

	t.Log("cached functions start while the store hangs, and writes fail while it is down")
	store.hung.Store(true)
	c.restart(false, flagged, small)
	c.runs()
	store.down.Store(true)
	store.hung.Store(false)
	impatient := append([]string{"--blob-store", strings.Replace(at("covey/prod"), "10m", "1s", 1)}, small...) // requests are retried for that long
	c.restart(false, impatient, impatient)
	testenv.Poll(t, func() error {
		if err := c.put(t.Context(), c.objects); err == nil {
			t.Fatal("a write succeeded without the store")
		} else if !strings.Contains(err.Error(), "the blob store is unavailable") {
			return err
		}
		return nil
	})
	c.shows("doctor", "the blob store is unavailable", "check that "+store.url+" is up")
	store.down.Store(false)

	t.Log("it serves everything after all caches are deleted")
	c.restart(true, small, small)
	c.serves()

	t.Log("a backup in the store restores into a cluster that needs neither the original nor a large disk")
	n := newNode(t, "restored")
	n.bin = withKey
	for _, args := range [][]string{
		{"backup", "create", at("covey/backups/first"), "--data-dir", c.nodes[0].dir},
		{
			"backup", "restore", at("covey/backups/first"), "--blob-store", at("covey/second"), "--blob-cache", "1MiB",
			"--data-dir", n.dir, "--peer", n.peer, "--gossip", n.gossip, "--advertise", "127.0.0.1",
		},
	} {
		if _, err := run(withKey, args...); err != nil {
			t.Fatal(err)
		}
	}
	restored := &s3Test{&cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}, c.objects}
	restored.fits(int64(cache) << 20)
	restored.restart(true, small)
	restored.serves()
}
