package broker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	orders  = "queue/shop/orders"  // appended to directly, some with a key
	news    = "topic/shop/news"    // subscribed to by two queues
	pending = "trigger/shop/post"  // receives every record
	alarms  = "trigger/shop/alarm" // receives every second record
)

// ledger records which messages were accepted and delivered.
type ledger struct {
	mu       sync.Mutex
	accepted map[string]bool // "queue id"
	offered  map[string]bool // includes unacknowledged appends
	arrived  map[string]int  // delivery counts
	last     map[string]int  // the highest number processed, by "queue key"
	wrong    []string
}

func newLedger() *ledger {
	return &ledger{
		accepted: map[string]bool{}, offered: map[string]bool{}, arrived: map[string]int{}, last: map[string]int{},
	}
}

func (l *ledger) note(in map[string]bool, queues []string, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range queues {
		in[q+" "+id] = true
	}
}

// arrive records a delivery. It reports whether a newer message with the same key was
// already processed, which is allowed only for a stale lease.
func (l *ledger) arrive(task *events.Task) (late bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue, m := task.GetLease().GetQueue(), task.GetMessage()
	l.arrived[queue+" "+m.GetId()]++
	n, _ := strconv.Atoi(string(m.GetBody()))
	return n <= l.last[queue+" "+m.GetKey()]
}

// done records that a message was settled under a valid lease.
func (l *ledger) done(task *events.Task, late bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue, m := task.GetLease().GetQueue(), task.GetMessage()
	if late {
		l.wrong = append(l.wrong, fmt.Sprintf("%s was processed in %s after a newer message with its key", m.GetId(), queue))
	}
	n, _ := strconv.Atoi(string(m.GetBody()))
	key := queue + " " + m.GetKey()
	l.last[key] = max(l.last[key], n)
}

// missing counts the accepted messages that have not been delivered.
func (l *ledger) missing() (n int, example string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.accepted {
		if l.arrived[id] == 0 {
			n++
			example = id
		}
	}
	return n, example
}

// check reports all violations.
func (l *ledger) check(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.arrived {
		if !l.offered[id] {
			t.Errorf("%s arrived and was never sent", id)
		}
	}
	for _, text := range l.wrong {
		t.Error(text)
	}
	twice := 0
	for _, n := range l.arrived {
		if n > 1 {
			twice++
		}
	}
	t.Logf("%d accepted, %d arrived, %d of them more than once", len(l.accepted), len(l.arrived), twice)
}

// ledgerPolicy routes every second news record to the alarms queue.
func ledgerPolicy(name string) events.Policy {
	p := events.Policy{Serve: true, Lease: 2 * time.Second, Attempts: 1000}
	if name == alarms {
		p.Accept = func(m *eventspb.Message) bool { n, _ := strconv.Atoi(string(m.GetBody())); return n%2 == 0 }
	}
	return p
}

// maxProduced limits each producer, so that the test finishes on a busy machine.
const maxProduced = 60

// produce appends through live nodes until ctx is done. It sends sequentially to define
// an order per key.
func (c *testCluster) produce(ctx context.Context, l *ledger, name string) {
	for n := 1; ctx.Err() == nil && n <= testenv.Size(maxProduced, 1_000_000_000); n++ {
		id := fmt.Sprint(name, "-", n)
		a := &eventspb.Append{Dedup: id, Message: events.Encode(&eventspb.Message{
			Id: id, Key: fmt.Sprint(name, ".", n%4), Body: []byte(strconv.Itoa(n)),
		})}
		queues := []string{orders}
		if a.Queue = orders; n%3 == 0 {
			a.Queue, a.Stream, queues = "", news, []string{pending}
			if n%2 == 0 {
				queues = append(queues, alarms)
			}
		}
		l.note(l.offered, queues, id)
		// Retry until accepted, since moving on could reorder the key's messages.
		for ctx.Err() == nil {
			broker := c.anyMember()
			if broker == nil {
				continue
			}
			try, cancel := context.WithTimeout(ctx, 3*time.Second)
			_, err := broker.Append(try, a)
			cancel()
			if err == nil {
				l.note(l.accepted, queues, id)
				break
			}
		}
	}
}

// consume processes messages until ctx is done.
func (c *testCluster) consume(ctx context.Context, l *ledger) {
	for ctx.Err() == nil {
		broker := c.anyMember()
		if broker == nil {
			continue
		}
		works, err := broker.Lease(ctx, &eventspb.LeaseRequest{Max: 16, WaitMs: 1000})
		if err != nil {
			continue
		}
		var tasks []*events.Task
		for _, w := range works {
			tasks = append(tasks, w.Tasks...)
		}
		broker.process(ctx, l, tasks)
	}
}

// process settles a batch, falling back to single settlements if a lease is stale.
func (m *member) process(ctx context.Context, l *ledger, tasks []*events.Task) {
	settles, late := make([]*eventspb.Settle, len(tasks)), make([]bool, len(tasks))
	for i, task := range tasks {
		settles[i], late[i] = &eventspb.Settle{Lease: task.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE}, l.arrive(task)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err := m.Settle(ctx, settles...)
	for i, task := range tasks {
		if err == nil || errors.Is(err, events.ErrLeaseLost) && m.Settle(ctx, settles[i]) == nil {
			l.done(task, late[i])
		}
	}
}

// anyMember returns a live node's broker, or nil.
func (c *testCluster) anyMember() *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	var up []*member
	for _, m := range c.brokers {
		select {
		case <-m.done:
		default:
			up = append(up, m)
		}
	}
	if len(up) == 0 {
		return nil
	}
	return up[rand.IntN(len(up))]
}

// work runs producers and consumers while do injects faults, then waits for all
// accepted messages.
func (c *testCluster) work(t *testing.T, do func()) *ledger {
	t.Helper()
	l := newLedger()
	testenv.Eventually(t, "subscribe", func() error { // an election leaves the outcome unknown
		_, err := c.broker(c.Up()[0]).Commit(t.Context(), &eventspb.Txn{Subscribes: []*eventspb.Subscribe{
			{Stream: news, Queue: pending}, {Stream: news, Queue: alarms},
		}})
		return err
	})
	producing, stop := context.WithCancel(t.Context())
	consuming, finish := context.WithCancel(t.Context())
	var producers, consumers sync.WaitGroup
	defer consumers.Wait()
	defer finish()
	for i := range 8 {
		producers.Go(func() { c.produce(producing, l, fmt.Sprint("p", i)) })
	}
	for range 4 {
		consumers.Go(func() { c.consume(consuming, l) })
	}
	do()
	stop()
	producers.Wait()
	testenv.Within(t, 90*time.Second, "deliver all accepted messages", func() error {
		if n, example := l.missing(); n > 0 {
			return fmt.Errorf("%d messages have not arrived, one is %s", n, example)
		}
		return nil
	})
	l.check(t)
	return l
}

// TestNoLossUnderRandomFaults injects faults into a three-node cluster under load.
func TestNoLossUnderRandomFaults(t *testing.T) {
	testenv.ParallelInRealTime(t)
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	f := newTestCluster(t, 3, clusterOptions{policy: ledgerPolicy})
	f.work(t, func() {
		for range testenv.Size(5, 500) {
			f.pause(t, rng)
			f.injectFault(t, rng)
		}
		f.pause(t, rng)
	})
}

// pause lets the load run for a moment.
func (c *testCluster) pause(t *testing.T, rng *rand.Rand) {
	select {
	case <-time.After(time.Duration(200+rng.IntN(800)) * time.Millisecond):
	case <-t.Context().Done():
	}
}

// injectFault injects one fault and heals it before returning.
func (c *testCluster) injectFault(t *testing.T, rng *rand.Rand) {
	t.Helper()
	var victim *clustertest.Node
	testenv.Eventually(t, "find the leader", func() (err error) {
		victim, err = c.leader()
		return err
	})
	what := rng.IntN(4)
	if what == 3 {
		victim = c.Up()[rng.IntN(3)]
	}
	switch what {
	case 0:
		t.Logf("node %d transfers leadership", victim.Number)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := c.broker(victim).TransferLeadership(ctx); err != nil {
			t.Logf("transfer failed: %v", err)
		}
	case 1:
		t.Logf("node %d is cut off", victim.Number)
		c.Isolate(victim)
		c.pause(t, rng)
		c.Heal(victim)
	default:
		t.Logf("node %d dies", victim.Number)
		c.kill(victim)
		c.pause(t, rng)
		victim.Start()
		victim.AwaitReady()
	}
}

// TestNothingIsLostWhileTheClusterGrows adds members under load.
func TestNothingIsLostWhileTheClusterGrows(t *testing.T) {
	testenv.ParallelInRealTime(t)
	// On a starved machine, the control group would replace voters faster than the events group can follow.
	keepVoters := func(c *cluster.Config) { c.Timings.Raft.Replace = time.Hour }
	f := newTestCluster(t, 1, clusterOptions{policy: ledgerPolicy, tune: keepVoters})
	l := f.work(t, func() {
		f.grow(3)
		f.grow(5)
	})
	if n := len(l.accepted); n == 0 {
		t.Error("nothing was accepted")
	}
}

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		old := newTestCluster(t, 1, clusterOptions{policy: served})
		m := old.broker(old.Up()[0])
		if _, err := m.Append(t.Context(), message(orders, "kept", "")); err != nil {
			t.Fatal(err)
		}
		var backup bytes.Buffer
		if err := m.Backup(t.Context(), &backup); err != nil {
			t.Fatal(err)
		}
		restored := newTestCluster(t, 1, clusterOptions{policy: served, backup: &backup})
		task := leaseN(t, restored.broker(restored.Up()[0]), 1)[0]
		if got := task.GetMessage().GetId(); got != "kept" {
			t.Errorf("the restored broker has %s, want kept", got)
		}
		settle(t, restored.broker(restored.Up()[0]), task)
		if _, err := restored.broker(restored.Up()[0]).Append(t.Context(), message(orders, "new", "")); err != nil {
			t.Fatal(err)
		}
		if got := leaseN(t, restored.broker(restored.Up()[0]), 1)[0].GetMessage().GetId(); got != "new" {
			t.Errorf("the restored broker delivered %s, want new", got)
		}
	})
}
