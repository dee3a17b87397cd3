package chaos

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/grown"
	"github.com/covey-dev/covey/test/testenv"
)

// conditions are what a user's cluster has, and a new one in a test lacks.
type conditions struct {
	machines int
	data     grown.Data
	disk     int64 // bytes; only used space takes memory
	link     link
	// writes is how many items are written each second, from start to end.
	writes int
	// runtimes is the nodes' flag of that name. It is "" for go.
	runtimes string
	// earlierBuild is the binary that founds and fills the cluster. It is "" for this build.
	earlierBuild string
	// returnsTo is an earlier build that must be able to take over. It founds the cluster and declares
	// the sources, because a source that this build creates may use a feature. This build does the rest.
	returnsTo string
}

func smallCluster() conditions {
	return conditions{
		machines: 3, data: grown.Data{Items: 20_000, Objects: 1000, Messages: 2000}, disk: 4 << 30,
		link: link{roundTrip: 20 * time.Millisecond, mbit: 100}, writes: 20,
	}
}

// largeCluster is the tested size of docs/reference/limits.md. It needs 16 GiB of memory.
func largeCluster() conditions {
	c := smallCluster()
	c.data = grown.Data{Items: 1_000_000, Objects: 20_000, Messages: 50_000}
	c.disk = 10 << 30
	c.writes = 200
	return c
}

// fill gives the only node its data.
func (c *cluster) fill(m *machine) {
	c.persist("declare the sources", func(ctx context.Context) error { return grown.Declare(ctx, c.client(m)) })
	m.end(syscall.SIGTERM)
	m.program = c.currentBuild()
	c.check(c.data.Fill(m.dir))
	c.check(m.start())
	testenv.Within(c.t, waitTimeout, "the filled node is ready", func() error { return c.ready(m) })
}

// fillByRequests sends the data through the API, so that the nodes' own build writes all of it.
func (c *cluster) fillByRequests() {
	c.persist("declare the sources", func(ctx context.Context) error { return grown.Declare(ctx, c.admin) })
	requests, ctx := errgroup.WithContext(c.t.Context())
	requests.SetLimit(maxWriters)
	repeat := func(count int, send func(key string, value []byte) error) {
		for n := 0; n < count && ctx.Err() == nil; n++ {
			requests.Go(func() error { return send(grown.Key(n), grown.Value(n, 0)) })
		}
	}
	repeat(c.data.Items, func(key string, value []byte) error {
		_, err := c.admin.PutItem(ctx, grown.App, grown.Table, key, value, client.ItemWrite{})
		return err
	})
	repeat(c.data.Objects, func(key string, value []byte) error {
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(value)), nil }
		return c.admin.PutObject(ctx, grown.App, grown.Bucket, key, "", open, int64(len(value)))
	})
	repeat(c.data.Messages, func(key string, value []byte) error {
		_, err := c.admin.Publish(ctx, grown.App, "queue", grown.Queue, wire.Publication{Event: wire.Event{ID: key, Bytes: value}})
		return err
	})
	c.check(requests.Wait())
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// eventsGroup returns the events group's status, or the zero value if no node answers.
func (c *cluster) eventsGroup() wire.GroupStatus {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	status, err := c.admin.Status(ctx)
	if err != nil {
		return wire.GroupStatus{}
	}
	return status.Groups[1]
}

// item sends one request for an item, without any retry. The status is 0 if there is no answer.
func (c *cluster) item(m *machine, method, table, key string, body []byte) (status int, _ []byte) {
	url := fmt.Sprintf("http://%s/v1/apps/%s/tables/%s/items/%s", m.api(), grown.App, table, key)
	req, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := c.plain.Do(req)
	if err != nil {
		return 0, nil
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err != nil {
		return 0, nil
	}
	return resp.StatusCode, body
}

// maxWriters bounds the writes in flight.
const maxWriters = 128

// writers gives one item after the other its second version, and then adds new ones.
type writers struct {
	stop  func()
	count atomic.Int64 // of acknowledged writes

	mu           sync.Mutex
	acknowledged map[int]bool // by the number of each item that was sent
}

// startWriters writes through all nodes until stop is called, or the test ends.
func (c *cluster) startWriters() *writers {
	ctx, cancel := context.WithCancel(c.t.Context())
	w := &writers{acknowledged: map[int]bool{}}
	var running sync.WaitGroup
	w.stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(w.stop)
	tick := time.Tick(time.Second / time.Duration(c.writes))
	var next atomic.Int64
	for range maxWriters {
		running.Go(func() {
			for {
				select {
				case <-tick:
					w.write(c, int(next.Add(1)-1))
				case <-ctx.Done():
					return
				}
			}
		})
	}
	return w
}

// write tries a second node if the first is down, as a load balancer would.
func (w *writers) write(c *cluster, n int) {
	status := 0
	for try := 0; try < 2 && status == 0; try++ {
		status, _ = c.item(c.nodes[(n+try)%len(c.nodes)], http.MethodPut, grown.Table, grown.Key(n), grown.Value(n, 1))
	}
	if status == http.StatusOK {
		w.count.Add(1)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledged[n] = status == http.StatusOK
}

// awaitWrites waits until another second's worth of writes has been acknowledged.
func (c *cluster) awaitWrites() {
	c.t.Helper()
	want := c.writers.count.Load() + int64(c.writes)
	testenv.Until(c.t, "writes are accepted", func() bool { return c.writers.count.Load() >= want })
}

// checkGrownData stops the writers, and reads every item through a node. It samples the rest.
func (c *cluster) checkGrownData(cl *client.Client) {
	c.t.Helper()
	w := c.writers
	w.stop()
	unseen := map[string]int{}
	for n := range max(c.data.Items, len(w.acknowledged)) {
		unseen[grown.Key(n)] = n
	}
	for after, more := "", true; more; {
		var page *wire.Items
		testenv.Within(c.t, waitTimeout, "list the items", func() (err error) {
			page, err = cl.Items(c.t.Context(), grown.App, grown.Table, "", after, 1000)
			return err
		})
		for _, item := range page.Items {
			n, known := unseen[item.Key]
			acknowledged, sent := w.acknowledged[n]
			isOld := !acknowledged && bytes.Equal(item.Value(), grown.Value(n, 0))
			isNew := sent && bytes.Equal(item.Value(), grown.Value(n, 1))
			if !known || !isOld && !isNew {
				c.t.Fatalf("item %s (%d) has a wrong value; its write was acknowledged: %v", item.Key, n, acknowledged)
			}
			delete(unseen, item.Key)
			after = item.Key
		}
		more = page.More
	}
	for _, n := range unseen {
		if n < c.data.Items || w.acknowledged[n] {
			c.t.Fatalf("item %d is lost", n)
		}
	}
	c.checkObjectsAndBacklog(cl)
	c.t.Logf("%d of %d writes were acknowledged, and none is lost", w.count.Load(), len(w.acknowledged))
}

func (c *cluster) checkObjectsAndBacklog(cl *client.Client) {
	for n := 0; n < c.data.Objects; n += c.data.Objects / 20 {
		var got bytes.Buffer
		err := cl.GetObject(c.t.Context(), grown.App, grown.Bucket, grown.Key(n), &got)
		if err != nil || !bytes.Equal(got.Bytes(), grown.Value(n, 0)) {
			c.t.Fatalf("object %d has %d bytes, or wrong ones: %v", n, got.Len(), err)
		}
	}
	backlog, err := cl.Backlog(c.t.Context(), grown.App)
	c.check(err)
	if len(backlog.Queues) != 1 || backlog.Queues[0].Ready != uint64(c.data.Messages) {
		c.t.Errorf("the backlog is %+v, want %d messages", backlog.Queues, c.data.Messages)
	}
}
