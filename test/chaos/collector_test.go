package chaos

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/test/chaos/history"
	"github.com/covey-dev/covey/test/chaos/report"
)

const (
	// attempts is how often an event is tried: more often than a storm can spoil it.
	attempts = 50
	// failing is one of how many calls that the functions are told to fail.
	failing = 30
	// refused is one of how many that they are told to refuse for good.
	refused = 200
	// slow is one of how many calls that take as long as slowest, so that faults find some
	// that are open.
	slow, slowest = 20, 2 * time.Second
)

// collector hears from the functions what they get, and tells them whether they succeed.
type collector struct {
	t        *testing.T
	path     string
	listener net.Listener
	done     sync.WaitGroup

	mu       sync.Mutex
	arrivals []history.Arrival // guarded by mu
}

// places are folders of the system that every sandbox shows, and that nobody needs here.
var places = []string{"/usr/src", "/usr/games", "/usr/local/src", "/usr/share/man", "/usr/share/doc"}

// newCollector listens where functions can reach it: in the test's own mount namespace, in
// a file system that hides a folder which sandboxes show.
func newCollector(t *testing.T) *collector {
	t.Helper()
	for _, dir := range places {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			continue
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=755,size=1m"); err != nil {
			t.Fatalf("make a place for the collector: %v", err)
		}
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
		c := &collector{t: t, path: filepath.Join(dir, "storm")}
		var err error
		if c.listener, err = net.Listen("unix", c.path); err == nil {
			err = os.Chmod(c.path, 0o666)
		}
		if err != nil {
			t.Fatalf("listen for the functions: %v", err)
		}
		c.done.Go(c.listen)
		t.Cleanup(func() { _ = c.listener.Close(); c.done.Wait() })
		return c
	}
	t.Fatalf("none of %v is here", places)
	return nil
}

func (c *collector) listen() {
	for {
		conn, err := c.listener.Accept()
		if err != nil {
			return
		}
		c.done.Go(func() {
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			var call report.Call
			if err := json.NewDecoder(conn).Decode(&call); err != nil {
				return // it died while it spoke, and will be called again
			}
			c.answer(conn, &call)
		})
	}
}

// answer decides what becomes of a call, and notes it. A route's caller would get the
// failure, so there is none there.
func (c *collector) answer(conn net.Conn, call *report.Call) {
	all, err := arrivals(call)
	if err != nil {
		c.t.Errorf("%s got %s: %v", call.Function, call.Payload, err)
	}
	if rand.IntN(slow) == 0 {
		<-time.After(rand.N(slowest))
	}
	var answer report.Answer
	switch {
	case call.Function == "visit":
	case rand.IntN(failing) == 0:
		answer.Failure = "the test says so"
	case rand.IntN(refused) == 0:
		answer.Refuse = true
	}
	// Under the lock, so that what follows from the answer is noted after it. An instance
	// that died in the meantime has done nothing.
	c.mu.Lock()
	defer c.mu.Unlock()
	err = json.NewEncoder(conn).Encode(answer)
	for _, a := range all {
		a.Ended, a.Done = time.Now(), err == nil && answer == report.Answer{}
		c.arrivals = append(c.arrivals, a)
	}
}

// content is any event as a function gets it.
type content struct {
	ID string `json:"id"`
	// Of a table: the item as it is now. Of a bucket: the object, whose key is the id.
	New    *event `json:"new"`
	Object *struct {
		Key string `json:"key"`
	} `json:"object"`
}

func (e *content) id() string {
	switch {
	case e.New != nil:
		return e.New.ID
	case e.Object != nil:
		return e.Object.Key
	}
	return e.ID
}

// arrivals are the events of a call, which may be a batch.
func arrivals(call *report.Call) ([]history.Arrival, error) {
	var batch []content
	if err := json.Unmarshal(call.Payload, &batch); err != nil {
		batch = make([]content, 1)
		if err := json.Unmarshal(call.Payload, &batch[0]); err != nil {
			return nil, err
		}
	}
	all := make([]history.Arrival, len(batch))
	for i := range batch {
		id := batch[i].id()
		if id == "" {
			return nil, fmt.Errorf("event %d has no id", i)
		}
		if at := call.Attributes[cron.AttrScheduled]; at != "" {
			id = tickID(id, at)
		}
		all[i] = history.Arrival{
			Subscriber: call.Function, ID: id, Message: call.RequestID, Attempt: call.Attempt, Node: call.Node, Began: time.Now(),
		}
	}
	return all, nil
}

// seen returns what arrived so far.
func (c *collector) seen() []history.Arrival {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.arrivals[:len(c.arrivals):len(c.arrivals)]
}
