package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/test/testenv"
)

// waitTimeout limits every wait in the suite. It is generous because tests compete for
// CPU.
const waitTimeout = 30 * time.Second

// conformance tests an implementation against the guarantees of package events. It
// calls open once, which must return an empty broker for the suite's exclusive use.
func conformance(t *testing.T, open func(t *testing.T, policy func(name string) events.Policy) eventstest.Broker) {
	policies := &policySet{}
	backend := open(t, policies.Of)
	for _, c := range slices.Concat(queueCases(), leaseCases(), streamCases(), storeCases()) {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
			defer cancel()
			c.run(&fixture{T: t, Broker: backend, ctx: ctx, policies: policies, app: c.name})
		})
	}
}

// testCase tests one guarantee.
type testCase struct {
	name string
	run  func(b *fixture)
}

// fixture gives a test case its own queues, streams and keyspaces.
type fixture struct {
	*testing.T
	eventstest.Broker
	ctx      context.Context
	policies *policySet
	app      string
}

func (b *fixture) queue(name string) string    { return events.Name(events.KindQueue, b.app, name) }
func (b *fixture) stream(name string) string   { return events.Name(events.KindStream, b.app, name) }
func (b *fixture) keyspace(name string) string { return events.Name(events.KindTable, b.app, name) }

// serve sets a queue's policy until the case finishes, so later cases do not receive
// its messages.
func (b *fixture) serve(queue string, p events.Policy) {
	p.Serve = true
	b.set(queue, p)
	b.Cleanup(func() { b.set(queue, events.Policy{}) })
}

func (b *fixture) set(name string, p events.Policy) {
	b.policies.Set(name, p)
	b.PoliciesChanged()
}

// textMessage returns a message with a text body.
func textMessage(id, key, text string) *eventspb.Message {
	return &eventspb.Message{Id: id, Key: key, Body: []byte(text), ContentType: "text/plain"}
}

// fill appends n numbered messages to a queue.
func (b *fixture) fill(queue string, n int, change func(i int, a *eventspb.Append, m *eventspb.Message)) {
	b.Helper()
	batch := make([]*eventspb.Append, n)
	for i := range batch {
		m := textMessage(fmt.Sprintf("%s#%d", queue, i), "", fmt.Sprint(i))
		batch[i] = &eventspb.Append{Queue: queue}
		if change != nil {
			change(i, batch[i], m)
		}
		batch[i].Message = events.Encode(m)
	}
	b.append(batch...)
}

func (b *fixture) append(messages ...*eventspb.Append) []*eventspb.Receipt {
	b.Helper()
	receipts, err := b.Append(b.ctx, messages...)
	if err != nil {
		b.Fatal(err)
	}
	if len(receipts) != len(messages) {
		b.Fatalf("got %d receipts for %d messages", len(receipts), len(messages))
	}
	return receipts
}

// lease makes one lease request for a queue.
func (b *fixture) lease(queue string, limit int, wait time.Duration) []*events.Task {
	b.Helper()
	works, err := b.Lease(b.ctx, &eventspb.LeaseRequest{Queue: queue, Max: int32(limit), WaitMs: wait.Milliseconds()})
	if err != nil {
		b.Fatal(err)
	}
	var tasks []*events.Task
	for _, w := range works {
		tasks = append(tasks, w.Tasks...)
	}
	return tasks
}

// take leases from a queue until it has n messages.
func (b *fixture) take(queue string, n int) []*events.Task {
	b.Helper()
	var tasks []*events.Task
	for end := time.Now().Add(waitTimeout); len(tasks) < n; {
		if time.Now().After(end) {
			b.Fatalf("got %d of %d messages of %s", len(tasks), n, queue)
		}
		tasks = append(tasks, b.lease(queue, n-len(tasks), time.Second)...)
	}
	return tasks
}

func (b *fixture) settle(verdict eventspb.Verdict, tasks ...*events.Task) {
	b.Helper()
	settles := make([]*eventspb.Settle, len(tasks))
	for i, task := range tasks {
		settles[i] = &eventspb.Settle{Lease: task.GetLease(), Verdict: verdict, Reason: "settled by the test"}
	}
	if err := b.Settle(b.ctx, settles...); err != nil {
		b.Fatal(err)
	}
}

func (b *fixture) commit(txn *eventspb.Txn) *eventspb.Outcome {
	b.Helper()
	out, err := b.Commit(b.ctx, txn)
	if err != nil {
		b.Fatal(err)
	}
	return out
}

// info describes one queue.
func (b *fixture) info(queue string) *eventspb.QueueInfo {
	b.Helper()
	res, err := b.Inspect(b.ctx, queue)
	if err != nil {
		b.Fatal(err)
	}
	for _, q := range res.GetQueues() {
		if q.GetQueue() == queue {
			return q
		}
	}
	return &eventspb.QueueInfo{Queue: queue}
}

// dead returns the dead letters of a queue.
func (b *fixture) dead(queue string) []*eventspb.Stored {
	b.Helper()
	res, err := b.Browse(b.ctx, &eventspb.BrowseRequest{Queue: queue, Dead: true, Max: 100})
	if err != nil {
		b.Fatal(err)
	}
	return res.GetMessages()
}

// eventually polls until check returns "".
func (b *fixture) eventually(check func() string) {
	b.Helper()
	testenv.Poll(b, func() error {
		if text := check(); text != "" {
			return errors.New(text)
		}
		return nil
	})
}

// texts returns the bodies of tasks.
func texts(tasks []*events.Task) []string {
	var all []string
	for _, task := range tasks {
		all = append(all, string(task.GetMessage().GetBody()))
	}
	return all
}

func (b *fixture) want(what string, got, want any) {
	b.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		b.Fatalf("%s: got %s, want %s", what, g, w)
	}
}

// policySet is a mutable set of policies. The zero value is empty.
type policySet struct {
	mu    sync.Mutex
	named map[string]events.Policy
}

// Of returns the policy for a queue or stream, or the zero policy.
func (p *policySet) Of(name string) events.Policy {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.named[name]
}

// Set changes a policy. Call Broker.PoliciesChanged afterwards.
func (p *policySet) Set(name string, policy events.Policy) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.named == nil {
		p.named = make(map[string]events.Policy)
	}
	p.named[name] = policy
}
