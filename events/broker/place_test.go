package broker

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

const placedQueue = "async/app/f"

// placing is a leader whose nodes are goroutines. A message's ID begins with its version and a colon.
type placing struct {
	*testing.T
	*leader
	ctx   context.Context
	tasks sync.WaitGroup
	// runners lists the nodes that may run each version. warm and holders implement Fleet.
	runners map[state.VersionNumber][]string
	warm    []string
	holders func(digest [sha256.Size]byte) []string
	policy  events.Policy

	mu  sync.Mutex
	ran map[string][]string // the nodes of each message's deliveries
}

func (p *placing) Warm(node string, _ state.VersionKey) bool { return slices.Contains(p.warm, node) }

func (p *placing) Holders(digest [sha256.Size]byte) []string { return p.holders(digest) }

func versionOf(m *eventspb.Message) state.VersionNumber {
	text, _, _ := strings.Cut(m.GetId(), ":")
	n, _ := strconv.Atoi(text)
	return state.VersionNumber(n)
}

// place runs test in fake time. It may set the fields before it sends a message or starts a node.
func place(t *testing.T, test func(p *placing)) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		m, err := store.Open(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		p := &placing{T: t, ran: map[string][]string{}, holders: func([sha256.Size]byte) []string { return nil }}
		p.policy = events.Policy{Serve: true, Mixed: true, Attempts: math.MaxInt, Place: func(s *eventspb.Stored) events.Placement {
			version := versionOf(s.GetMessage())
			return events.Placement{Version: state.VersionKey{Number: version}, Slots: func(node string) int {
				if slices.Contains(p.runners[version], node) {
					return math.MaxInt
				}
				return 0
			}}
		}}
		disk := &diskProposer{store: m}
		p.leader = newLeader(leaderConfig{
			policy: func(string) events.Policy { return p.policy }, fleet: p,
			wall: clock.System{}, clock: replicatedClock{at: time.Now()}, log: zerolog.Nop(), counters: newCounters(), term: 2,
			recover: func(context.Context, adoptFunc, func()) bool { return true },
		}, m, disk)
		disk.onApplied = p.onApplied
		ctx, stop := context.WithCancel(t.Context())
		p.ctx = ctx
		defer p.tasks.Wait()
		defer stop()
		p.tasks.Go(func() { p.run(ctx) })
		synctest.Wait()
		test(p)
	})
}

func (p *placing) send(messages ...*eventspb.Message) {
	txn := new(eventspb.Txn)
	for _, m := range messages {
		txn.Appends = append(txn.Appends, &eventspb.Append{Queue: placedQueue, Message: events.Encode(m)})
	}
	if results, err := p.commit(p.ctx, []*eventspb.Txn{txn}); err != nil || results[0].GetRefusal() != nil {
		p.Fatal(results, err)
	}
}

func numbered(version, count int) (all []*eventspb.Message) {
	for i := range count {
		all = append(all, &eventspb.Message{Id: fmt.Sprint(version, ":", i)})
	}
	return all
}

// node runs up to places calls at once. call returns how long one takes, which must be shorter than a lease, and whether it succeeds.
func (p *placing) node(name string, places int32, call func(*eventspb.Delivery) (time.Duration, bool)) {
	p.tasks.Go(func() {
		for p.ctx.Err() == nil {
			res, _ := p.lease(p.ctx, name, &eventspb.LeaseRequest{Max: 100, WaitMs: 20_000, Hold: map[string]int32{placedQueue: places}})
			for _, b := range res.GetBatches() {
				for _, d := range b.GetDeliveries() {
					p.tasks.Go(func() { p.work(name, d, call) })
				}
			}
			time.Sleep(time.Millisecond)
		}
	})
}

func (p *placing) work(node string, d *eventspb.Delivery, call func(*eventspb.Delivery) (time.Duration, bool)) {
	p.mu.Lock()
	p.ran[d.GetMessage().GetId()] = append(p.ran[d.GetMessage().GetId()], node)
	took, ok := call(d)
	p.mu.Unlock()
	time.Sleep(took)
	s := &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE, RanUs: took.Microseconds()}
	if !ok {
		s = &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_RETRY, FailedOn: node, DelayMs: 500}
	}
	_, _ = p.commit(p.ctx, []*eventspb.Txn{{Settles: []*eventspb.Settle{s}}}) // fails when the test ends
}

func takes(d time.Duration) func(*eventspb.Delivery) (time.Duration, bool) {
	return func(*eventspb.Delivery) (time.Duration, bool) { return d, true }
}

func failsAtOnce(*eventspb.Delivery) (time.Duration, bool) { return time.Millisecond, false }

// after returns the deliveries by message, and their number by node, once some time has passed.
func (p *placing) after(d time.Duration) (ran map[string][]string, byNode map[string]int) {
	time.Sleep(d)
	p.mu.Lock()
	defer p.mu.Unlock()
	ran = map[string][]string{}
	byNode = map[string]int{}
	for id, nodes := range p.ran {
		ran[id] = slices.Clone(nodes)
		for _, node := range nodes {
			byNode[node]++
		}
	}
	return ran, byNode
}

func TestTrickleStaysWarmAndABacklogSpreads(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a", "b", "c"}, 2: {"a", "b", "c"}}
		p.warm = []string{"b"}
		for _, name := range p.runners[1] {
			p.node(name, 2, takes(300*time.Millisecond))
		}
		for _, m := range numbered(1, 50) {
			time.Sleep(time.Second)
			p.send(m)
		}
		if _, byNode := p.after(time.Second); byNode["b"] != 50 {
			p.Errorf("a trickle ran on %v", byNode)
		}
		p.send(numbered(2, 100)...)
		if _, byNode := p.after(10 * time.Millisecond); byNode["a"] != 2 || byNode["c"] != 2 {
			p.Errorf("a backlog began on %v", byNode)
		}
	})
}

func TestBacklogRunsWhereItsInputsAre(t *testing.T) {
	place(t, func(p *placing) {
		nodes := []string{"a", "b", "c", "d", "e", "f"}
		p.runners = map[state.VersionNumber][]string{1: nodes}
		p.holders = func(digest [sha256.Size]byte) []string { return nodes[digest[0]%4:][:3] }
		all := numbered(1, 600)
		for _, m := range all {
			m.Blob = fmt.Sprintf("%x", sha256.Sum256([]byte(m.GetId())))
			m.BlobBytes = 8 << 20
		}
		p.send(all...)
		for i, name := range nodes {
			p.node(name, 1, takes(time.Second+time.Duration(i)*7*time.Millisecond))
		}
		ran, _ := p.after(105 * time.Second) // no node has been idle
		far := 0
		for _, m := range all {
			if len(ran[m.GetId()]) != 1 {
				p.Fatalf("%s ran on %v", m.GetId(), ran[m.GetId()])
			}
			if !slices.Contains(p.holders(sha256.Sum256([]byte(m.GetId()))), ran[m.GetId()][0]) {
				far++
			}
		}
		if far > len(all)/5 {
			p.Errorf("%d of %d inputs travelled; by chance, half would", far, len(all))
		}
	})
}

func TestFailingNodesGetOnlyProbes(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"good", "bad", "worse"}}
		p.node("good", 4, takes(7*time.Second))
		p.node("bad", 20, failsAtOnce)
		p.node("worse", 20, failsAtOnce)
		p.send(numbered(1, 100)...)
		ran, byNode := p.after(200 * time.Second)
		for id, nodes := range ran {
			if len(nodes) > 2 || nodes[len(nodes)-1] != "good" {
				p.Errorf("%s ran on %v", id, nodes)
			}
		}
		if byNode["good"] != 100 {
			p.Errorf("deliveries: %v", byNode)
		}
		b := new(Broker)
		b.leading.Store(p.leader)
		if found := b.Outliers(p.ctx); len(found) != 2 {
			p.Errorf("outliers: %v", found)
		}
	})
}

func TestEjectedNodeReturnsOnceItWorks(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a", "b"}}
		fixed := time.Now().Add(10 * time.Second)
		p.node("a", 1, takes(time.Second))
		p.node("b", 1, func(*eventspb.Delivery) (time.Duration, bool) { return time.Second, time.Now().After(fixed) })
		p.send(numbered(1, 300)...)
		if _, byNode := p.after(100 * time.Second); byNode["b"] < 80 {
			p.Errorf("deliveries: %v", byNode)
		}
	})
}

func TestOfferedLeaseIsWantedOnlyByANodeWithRoom(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a", "busy", "idle"}}
		p.send(numbered(1, 1)...)
		ask := func(node string, hold, ahead int32, offers ...*eventspb.Lease) []*eventspb.Batch {
			res, _ := p.lease(p.ctx, node, &eventspb.LeaseRequest{
				Max: 1, WaitMs: 5000, Hold: map[string]int32{placedQueue: hold}, Ahead: map[string]int32{placedQueue: ahead}, Offers: offers,
			})
			return res.GetBatches()
		}
		lease := ask("a", 1, 0)[0].GetDeliveries()[0].GetLease()
		p.tasks.Go(func() { ask("busy", 2, 2) })
		p.tasks.Go(func() { ask("unable", 2, 0) })
		p.tasks.Go(func() { time.Sleep(time.Second); ask("idle", 1, 0) })
		began := time.Now()
		if got := ask("a", 1, 0, lease); len(got) != 1 || !got[0].GetWanted() || time.Since(began) != time.Second {
			p.Errorf("got %v after %v", got, time.Since(began))
		}
	})
}

func TestRenewalsAndOffersThatANodeMakesUpCostTheLeaderLittle(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a", "idle"}}
		p.send(numbered(1, 1)...)
		ask := func(node string, offers ...*eventspb.Lease) []*eventspb.Batch {
			res, _ := p.lease(p.ctx, node, &eventspb.LeaseRequest{Max: 1, WaitMs: 5000, Hold: map[string]int32{placedQueue: 1}, Offers: offers})
			return res.GetBatches()
		}
		offers := slices.Repeat([]*eventspb.Lease{ask("a")[0].GetDeliveries()[0].GetLease()}, 4*maxOffers)
		p.tasks.Go(func() { ask("idle") })
		if own, other := len(ask("a", offers...)), len(ask("b", offers...)); own != maxOffers || other != 0 {
			p.Errorf("the holder got %d answers, and another node %d", own, other)
		}
		unknown := []*eventspb.Lease{{Queue: "queue/default/unknown", Seq: 1}}
		_ = p.leases.do(p.ctx, func() {
			p.leases.renew("b", &eventspb.RenewRequest{Leases: unknown, Vacated: unknown})
			if p.leases.queues[unknown[0].GetQueue()] != nil {
				p.Error("the leader keeps state for a queue that does not exist")
			}
		})
	})
}

func TestVacatedLeaseMakesRoomOnlyOnItsNode(t *testing.T) {
	place(t, func(p *placing) {
		p.runners = map[state.VersionNumber][]string{1: {"a"}}
		p.policy.MaxInFlight = 2
		p.send(numbered(1, 3)...)
		ask := func() []*eventspb.Batch {
			res, _ := p.lease(p.ctx, "a", &eventspb.LeaseRequest{Max: 9, WaitMs: 100, Hold: map[string]int32{placedQueue: 1}})
			return res.GetBatches()
		}
		for i, want := range []int{1, 1, 0} {
			got := ask()
			if len(got) != want || len(ask()) > 0 {
				p.Fatalf("request %d got %v", i, got)
			}
			for _, b := range got {
				vacated := &eventspb.RenewRequest{Vacated: []*eventspb.Lease{b.GetDeliveries()[0].GetLease()}}
				p.leases.post(func() { p.leases.renew("a", vacated); p.leases.renew("a", vacated) })
			}
		}
	})
}

func TestEveryMessageIsLeasedIfANodeMayRunIt(t *testing.T) {
	t.Parallel()
	for range 12 {
		seed := rand.Uint64()
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { place(t, func(p *placing) { randomCluster(p, rand.New(rand.NewPCG(seed, 0))) }) })
	}
}

// randomCluster has nodes that are absent, unwilling, slow or failing, and versions that only some may run.
func randomCluster(p *placing, random *rand.Rand) {
	some := func(all []string) (part []string) {
		return slices.DeleteFunc(slices.Clone(all), func(string) bool { return random.IntN(2) == 0 })
	}
	working := []string{"a", "b", "c", "d"}[:1+random.IntN(4)]
	nodes := append([]string{"absent", "unwilling"}, working...)
	p.runners = map[state.VersionNumber][]string{1: some(nodes), 2: some(nodes), 3: some(nodes), 4: {"absent"}}
	p.warm = some(nodes)
	holders := some(nodes)
	p.holders = func([sha256.Size]byte) []string { return holders }
	p.policy.Batch = 1 + 3*random.IntN(2)
	p.node("unwilling", -1, takes(0))
	for _, name := range working {
		took := time.Duration(random.IntN(400)) * time.Millisecond
		broken := random.IntN(3) == 0
		p.node(name, 1+random.Int32N(4), func(d *eventspb.Delivery) (time.Duration, bool) {
			return took, !broken || d.GetLease().GetAttempt() > 2
		})
	}
	var all []*eventspb.Message
	for range 6 {
		version := 1 + random.IntN(4)
		first := len(all)
		for range random.IntN(3 * scanBatch) {
			m := &eventspb.Message{Id: fmt.Sprint(version, ":", len(all))}
			if random.IntN(4) == 0 {
				m.Blob = fmt.Sprintf("%x", sha256.Sum256([]byte(m.GetId())))
				m.BlobBytes = random.Int64N(64 << 20)
			}
			if random.IntN(4) == 0 {
				m.Key = fmt.Sprint(version, random.IntN(3))
			}
			all = append(all, m)
		}
		if len(all) > first {
			p.send(all[first:]...)
		}
		time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
		if random.IntN(3) == 0 {
			p.policiesChanged()
		}
	}
	ran, _ := p.after(30 * time.Minute)
	for _, m := range all {
		runners := p.runners[versionOf(m)]
		mayRun := slices.ContainsFunc(working, func(node string) bool { return slices.Contains(runners, node) })
		got := ran[m.GetId()]
		stranger := slices.ContainsFunc(got, func(node string) bool { return !slices.Contains(runners, node) })
		stored, err := p.store.Find(placedQueue, m.GetId())
		if stranger || mayRun == (stored != nil) || err != nil {
			p.Fatalf("%s, which %v may run, ran on %v and is now %v, %v", m.GetId(), runners, got, stored, err)
		}
	}
}

func (p *placing) CPUs(string) int { return 2 }
