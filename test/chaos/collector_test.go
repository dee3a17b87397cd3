package chaos

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/test/chaos/history"
	"github.com/covey-dev/covey/test/chaos/report"
)

const (
	// attempts is high enough that faults cannot exhaust an event's retries.
	attempts = 50
	// One call in failing fails with a retryable error.
	failing = 30
	// One call in refused is rejected permanently.
	refused = 200
	// One call in slow is delayed by slowest, so that faults hit calls in flight.
	slow, slowest = 20, 2 * time.Second
)

// collector records the functions' calls and decides their outcomes.
type collector struct {
	t        *testing.T
	path     string
	listener net.Listener
	done     sync.WaitGroup

	mu       sync.Mutex
	arrivals []history.Arrival // guarded by mu
	calls    int               // guarded by mu
	freezes  []history.Freeze  // guarded by mu
	// stall, guarded by mu, keeps new calls running until it is closed. It is usually nil.
	stall chan struct{}
}

// places lists system directories that every sandbox exposes and the test does not
// need.
var places = []string{"/usr/src", "/usr/games", "/usr/local/src", "/usr/share/man", "/usr/share/doc"}

// newCollector listens where functions can reach it: on a file system mounted, in the
// test's mount namespace, over a directory that sandboxes expose.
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
		c := &collector{t: t, path: filepath.Join(dir, "chaos")}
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
				return // the instance died; the call will be retried
			}
			c.answer(conn, &call)
		})
	}
}

// answer decides and records a call's outcome. Route calls always succeed, because a
// failure would go to the caller.
func (c *collector) answer(conn net.Conn, call *report.Call) {
	all, err := arrivals(call)
	if err != nil {
		c.t.Errorf("%s got %s: %v", call.Function, call.Payload, err)
	}
	alive := c.delay(conn)
	var answer report.Answer
	switch {
	case call.Function == "visit":
	case rand.IntN(failing) == 0:
		answer.Failure = "the test says so"
	case rand.IntN(refused) == 0:
		answer.Refuse = true
	}
	// Hold the lock so that the reply's effects are recorded after it. If the instance
	// has died, the call does not count as done.
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if err = json.NewEncoder(conn).Encode(answer); err == nil {
		alive = now
	}
	c.calls++
	for _, a := range all {
		a.Fence, _ = strconv.ParseUint(call.Attributes["fencing-token"], 10, 64) // 0 without a key
		a.Call, a.Ended, a.Done = c.calls, cmp.Or(alive, a.Began), err == nil && answer == report.Answer{}
		c.arrivals = append(c.arrivals, a)
	}
}

// content decodes any event that a function receives.
type content struct {
	ID string `json:"id"`
	// For a table, the new item. For a bucket, the object, whose key is the event ID.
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

// arrivals returns the events of a call, which may be a batch.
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
		if at := call.Attributes[asserted.Scheduled]; at != "" {
			id = runID(id, at)
		}
		all[i] = history.Arrival{
			Subscriber: call.Function, ID: id, Message: call.RequestID, Attempt: call.Attempt, Node: call.Node, Began: time.Now(),
		}
	}
	return all, nil
}

// seen returns the arrivals so far.
func (c *collector) seen() []history.Arrival {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.arrivals[:len(c.arrivals):len(c.arrivals)]
}
