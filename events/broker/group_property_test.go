package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

// The test below drives a leader at random, and compares every lease and every count with a plain list of calls.

var modelGroups = []string{"", "a", "b", "c", "d"}

type modelCall struct {
	*eventspb.Message
	seq        uint64
	replaceKey string
	status     string // waiting, running, succeeded, failed, dead or cancelled
	due        time.Time
	retry      bool
	superseded bool
	lease      *eventspb.Lease
}

type groupModel struct {
	*office
	*rand.Rand
	calls []*modelCall // by sequence number
	// passed counts, for each group and priority, the first attempts of its rivals with as many running calls since it was last served or had nothing to serve.
	passed map[string]int
	nodes  []string
}

func TestGroupsTakeTurnsKeysKeepOrderAndCountsAreExact(t *testing.T) {
	t.Parallel()
	for seed := range uint64(18) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testenv.FakeTime(t, func(t *testing.T) {
				m := &groupModel{Rand: rand.New(rand.NewPCG(seed, 1)), passed: map[string]int{}, nodes: []string{"all"}}
				policy := events.Policy{Serve: true, PerGroup: events.GroupLimits{MaxConcurrency: int(seed % 3)}}
				if seed%2 == 1 { // a second node runs only version 1, so that others get parked
					m.nodes = append(m.nodes, "some")
					policy.Mixed = true
					policy.Place = placeByVersion
				}
				m.office = newOffice(t, policy)
				for range 600 {
					m.step()
					m.checkCounts()
				}
				m.drain()
				m.checkCounts()
			})
		})
	}
}

func (m *groupModel) step() {
	switch n := m.IntN(100); {
	case n < 12:
		m.submit(1 + m.IntN(3))
	case n < 14:
		m.submit(70)
	case n < 18:
		m.replace()
	case n < 56:
		m.leaseOne(m.nodes[m.IntN(len(m.nodes))])
	case n < 88:
		m.settleOne(m.IntN(10))
	case n < 92:
		time.Sleep(time.Second)
	case n < 95:
		m.redrive()
	case n < 98:
		m.cancel()
	default:
		var held []*eventspb.Lease
		for _, c := range m.with("running") {
			held = append(held, c.lease)
		}
		m.elect(held...)
		clear(m.passed) // a new leader begins a new round
	}
	synctest.Wait()
}

func (m *groupModel) with(statuses ...string) (found []*modelCall) {
	for _, c := range m.calls {
		if slices.Contains(statuses, c.status) {
			found = append(found, c)
		}
	}
	return found
}

func (m *groupModel) newCall(group string) (*modelCall, *eventspb.Append) {
	c := &modelCall{status: "waiting", Message: &eventspb.Message{Id: fmt.Sprint(1+m.IntN(2), ":", len(m.calls)), Group: group}}
	if m.IntN(4) == 0 {
		c.Priority = events.Priorities[m.IntN(3)]
	}
	if m.IntN(4) == 0 {
		c.Key = fmt.Sprint("k", m.IntN(3))
	}
	a := &eventspb.Append{Queue: placedQueue, Message: events.Encode(c.Message)}
	if m.IntN(6) == 0 {
		a.DelayMs = 1500
	}
	c.due = time.Now().Add(time.Duration(a.GetDelayMs()) * time.Millisecond)
	m.calls = append(m.calls, c)
	return c, a
}

func (m *groupModel) someGroup() string { return modelGroups[m.IntN(len(modelGroups))] }

func (m *groupModel) submit(n int) {
	txn := new(eventspb.Txn)
	group := m.someGroup()
	for range n {
		_, a := m.newCall(group)
		txn.Appends = append(txn.Appends, a)
	}
	for i, r := range m.do(txn).GetReceipts() {
		m.calls[len(m.calls)-n+i].seq = r.GetSeq()
	}
}

func (m *groupModel) replace() {
	key := fmt.Sprint("r", m.IntN(2))
	for _, c := range m.with("waiting", "running", "dead") {
		if c.replaceKey == key {
			c.status = map[string]string{"waiting": "cancelled", "running": "running", "dead": "failed"}[c.status]
			c.superseded = true
		}
	}
	c, a := m.newCall(m.someGroup())
	c.replaceKey = key
	a.Dedup = key
	a.Replace = &eventspb.Replace{Supersede: true}
	c.seq = m.do(&eventspb.Txn{Appends: []*eventspb.Append{a}}).GetReceipts()[0].GetSeq()
	if again := m.do(&eventspb.Txn{Appends: []*eventspb.Append{a}}).GetReceipts()[0]; !again.GetDuplicate() {
		m.Fatalf("a repeated request has added %v", again)
	}
}

func (m *groupModel) runningByGroup() map[string]int {
	running := map[string]int{}
	for _, c := range m.with("running") {
		running[c.GetGroup()]++
	}
	return running
}

// deliverable returns the calls that a node may get now.
func (m *groupModel) deliverable(node string) (found []*modelCall) {
	running := m.runningByGroup()
	blocked := map[string]bool{}
	for _, c := range m.with("waiting", "running") {
		behindKey := blocked[c.GetKey()] || blocked[c.replaceKey]
		blocked[c.replaceKey] = c.replaceKey != ""
		blocked[c.GetKey()] = c.GetKey() != ""
		most := m.policy.PerGroup.MaxConcurrency
		limited := most > 0 && running[c.GetGroup()] >= most
		runnable := node == "all" || versionOf(c.Message) == 1
		if c.status == "waiting" && !behindKey && !limited && runnable && !c.due.After(time.Now()) {
			found = append(found, c)
		}
	}
	return found
}

func (m *groupModel) leaseOne(node string) bool {
	may := m.deliverable(node)
	d := m.next(node)
	if d == nil {
		if len(may) > 0 {
			m.Fatalf("node %s got nothing, although %v is deliverable", node, may[0].Message)
		}
		return false
	}
	i := slices.IndexFunc(may, func(c *modelCall) bool { return c.GetId() == d.GetMessage().GetId() })
	if i < 0 {
		m.Fatalf("%v was leased, although it is not due, or behind its key, its group's limit or its own end", d.GetMessage())
	}
	got := may[i]
	rivals := map[string]bool{}
	running := m.runningByGroup()
	for _, c := range may {
		if rank(c.GetPriority()) < rank(got.GetPriority()) {
			m.Fatalf("%v went before %v", got.Message, c.Message)
		}
		if c.retry || c.GetPriority() != got.GetPriority() {
			continue
		}
		more := running[c.GetGroup()] - running[got.GetGroup()]
		if more < 0 && node == "all" { // for another node, a group may first have to read past the other version
			m.Fatalf("%v went before %v, although the groups run %v", got.Message, c.Message, running)
		}
		rivals[c.GetGroup()] = more == 0
	}
	for _, group := range modelGroups {
		line := fmt.Sprint(node, "/", group, "/", got.GetPriority())
		switch {
		case group == got.GetGroup():
			for _, node := range m.nodes {
				delete(m.passed, fmt.Sprint(node, "/", group, "/", got.GetPriority()))
			}
		case !rivals[group]:
			delete(m.passed, line)
		case !got.retry: // retries have their own share
			m.passed[line]++
		}
		// With parked messages, a group takes one round to be read, and then one in each version's ring.
		if rounds := 2*len(m.nodes) - 1; m.passed[line] > rounds*len(modelGroups) {
			m.Fatalf("%s was passed over %d times", line, m.passed[line])
		}
	}
	got.status = "running"
	got.lease = d.GetLease()
	return true
}

func (m *groupModel) settleOne(outcome int) {
	running := m.with("running")
	if len(running) == 0 {
		return
	}
	c := running[m.IntN(len(running))]
	s := &eventspb.Settle{Lease: c.lease, Verdict: eventspb.Verdict_VERDICT_DONE}
	c.status = "succeeded"
	switch outcome {
	case 0, 1:
		s.Verdict = eventspb.Verdict_VERDICT_RETRY
		s.DelayMs = int64(outcome) * 1500
		c.status = "waiting"
		c.retry = true
		c.due = time.Now().Add(time.Duration(s.GetDelayMs()) * time.Millisecond)
	case 2:
		s.Verdict = eventspb.Verdict_VERDICT_RELEASE
		c.status = "waiting"
	case 3:
		s.Verdict = eventspb.Verdict_VERDICT_DEAD
		c.status = "dead"
	case 4:
		s.Ending = eventspb.Ending_ENDING_FAILED
		c.status = "failed"
	case 5:
		s.Ending = eventspb.Ending_ENDING_CANCELLED
		c.status = "cancelled"
	}
	if c.superseded && c.status != "succeeded" {
		c.status = "cancelled"
	}
	m.do(&eventspb.Txn{Settles: []*eventspb.Settle{s}})
}

// listed returns the sequence numbers that the leader lists for a group, after comparing them with those of the model.
func (m *groupModel) listed(group string, dead bool, statuses ...string) (seqs []uint64, calls []*modelCall) {
	var want []uint64
	for _, c := range m.with(statuses...) {
		if c.GetGroup() == group {
			want = append(want, c.seq)
			calls = append(calls, c)
		}
	}
	req := &eventspb.BrowseRequest{Queue: placedQueue, Group: group, Dead: dead, Max: 7}
	for more := true; more; {
		page, err := m.browse(m.Context(), req)
		if err != nil {
			m.Fatal(err)
		}
		for _, s := range page.GetMessages() {
			seqs = append(seqs, s.GetSeq())
			req.After = s.GetSeq()
		}
		more = page.GetMore()
	}
	if !slices.Equal(seqs, want) {
		m.Fatalf("group %s lists %v, want %v", group, seqs, want)
	}
	return seqs, calls
}

func (m *groupModel) redrive() {
	seqs, calls := m.listed(modelGroups[1+m.IntN(len(modelGroups)-1)], true, "dead")
	if len(seqs) == 0 {
		return
	}
	if m.IntN(3) == 0 {
		m.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: placedQueue, Seqs: seqs, Dead: true}}})
		for _, c := range calls {
			c.status = "failed"
		}
		return
	}
	m.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: placedQueue, Seqs: seqs}}})
	for _, c := range calls {
		c.seq = m.calls[len(m.calls)-1].seq + 1
		c.status = "waiting"
		c.retry = false
		m.calls = append(slices.DeleteFunc(m.calls, func(other *modelCall) bool { return other == c }), c)
	}
}

func (m *groupModel) cancel() {
	seqs, calls := m.listed(modelGroups[1+m.IntN(len(modelGroups)-1)], false, "waiting", "running")
	if len(seqs) == 0 { // then it purges the whole queue
		calls = m.calls
		clear(m.passed)
	}
	m.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: placedQueue, Seqs: seqs}}})
	for _, c := range calls {
		if c.status == "waiting" {
			c.status = "cancelled"
		}
	}
}

func (m *groupModel) checkCounts() {
	for _, group := range modelGroups[1:] {
		n := map[string]uint64{}
		for _, c := range m.calls {
			if c.GetGroup() == group {
				n[c.status]++
			}
		}
		want := &eventspb.GroupInfo{Waiting: n["waiting"], Running: n["running"], Succeeded: n["succeeded"], Failed: n["failed"] + n["dead"], Cancelled: n["cancelled"]}
		got := m.count(group, 0)
		got.Queues = nil
		if !proto.Equal(got, want) {
			m.Fatalf("group %s has %v, want %v", group, got, want)
		}
	}
}

// drain runs every call that is left, including the retries.
func (m *groupModel) drain() {
	time.Sleep(2 * time.Second)
	for len(m.with("waiting", "running")) > 0 {
		if !m.leaseOne("all") && len(m.with("running")) == 0 {
			m.Fatalf("%v is stuck", m.with("waiting")[0].Message)
		}
		m.settleOne(9)
		synctest.Wait()
	}
}
