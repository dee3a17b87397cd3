package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/chaos/history"
	"github.com/covey-dev/covey/test/chaos/report"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// maxFaults limits concurrent faults. With more, three nodes would rarely have a quorum
// and would accept few events.
const maxFaults = 2

// A short run on three nodes is part of the regular tests.
func TestIntegrationThreeNodesLoseNoEvent(t *testing.T) {
	testenv.Slow(t)
	given := smallCluster()
	given.link.mbit = floodedMbit
	runChaos(t, given, 20*time.Second)
}

func TestSoakFiveNodesLoseNoEvent(t *testing.T) {
	testenv.Slow(t)
	given := smallCluster()
	given.machines = 5
	given.link.mbit = floodedMbit
	runChaos(t, given, 4*time.Minute)
}

func TestSoakLargeClusterLosesNoEvent(t *testing.T) {
	testenv.Slow(t)
	runChaos(t, largeCluster(), 30*time.Minute)
}

// settings reads the run's parameters from the environment. The duration excludes
// cluster formation and recovery.
func settings(t *testing.T, usual time.Duration) (seed uint64, length time.Duration) {
	t.Helper()
	length, err := time.ParseDuration(cmp.Or(os.Getenv("COVEY_CHAOS_TIME"), usual.String()))
	if err != nil {
		t.Fatal(err)
	}
	return testenv.Seed(t), length
}

// runChaos injects faults into a cluster, lets it recover and checks the history.
func runChaos(t *testing.T, given conditions, usual time.Duration) {
	seed, length := settings(t, usual)
	needTools(t)
	functions := newCollector(t) // first, because sandboxes see only mounts that predate their node
	c := newCluster(t, given)
	j := c.journal
	cl := c.client(c.nodes...)
	c.deploy(cl, functions.path)
	c.deployFlood(cl)
	schedules, ledgers := c.schedules(cl), c.ledgers(cl)
	money := newBank(c, functions.path+"-bank")
	money.open(length)
	tables := c.typedTables(cl)
	groups := c.tenants(cl)

	l := startLoad(c, cl, seed)
	defer l.finish()
	ctx, stop := context.WithTimeout(t.Context(), length)
	defer stop()
	all := functions.watch(faults(t))
	var workers sync.WaitGroup
	for i := range maxFaults {
		s := &nemesis{cluster: c, rand: rand.New(rand.NewPCG(seed, uint64(i)))}
		workers.Go(func() { s.inject(ctx, all[i%len(all)], all) })
	}
	workers.Go(func() { (&nemesis{cluster: c, rand: rand.New(rand.NewPCG(seed, maxFaults))}).operate(ctx) })
	for _, l := range ledgers {
		workers.Go(func() { l.run(ctx, c) })
	}
	workers.Go(func() { c.checkLinearizable(ctx) })
	workers.Go(func() { tables.run(ctx) })
	workers.Go(func() { groups.run(ctx) })
	workers.Go(func() { c.flood(ctx) })
	workers.Go(func() { c.recreateSources(ctx) })
	locks := c.contend(ctx)
	workers.Wait()
	j.note("calm")
	calm := time.Now()
	sent := l.finish()
	c.awaitHealthy()
	h := c.settle(cl, functions, sent, schedules)
	took := time.Since(calm).Round(time.Second)
	h.Locks, h.Freezes = locks, functions.frozenTimes()
	c.judge(h)
	for _, l := range ledgers {
		l.audit(c)
	}
	money.audit()
	tables.audit()
	groups.audit()
	c.checkData(cl)
	c.checkGrownData(c.client(c.leader()))
	money.checkTimers()
	hadTime := length >= 10*time.Minute && c.longCopy() == 0
	if n := j.faults["destroy"]; hadTime && n < minDestroyed && os.Getenv("COVEY_CHAOS_FAULTS") == "" {
		t.Errorf("only %d disks were destroyed", n)
	}
	t.Logf("%d locks acquired", len(locks))
	t.Logf("%d nodes, %v: %s; settled %v later\n%s", len(c.nodes), length, j.counts(), took, table(h))
}

// newJournal creates the directory for the logs, which stays if the test fails.
func newJournal(t *testing.T) (_ *journal, logs string) {
	logs, err := os.MkdirTemp("", "covey-chaos-logs-")
	if err != nil {
		t.Fatal(err)
	}
	out, err := os.Create(filepath.Join(logs, "faults.log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = out.Close() })
	j := &journal{out: out, faults: map[string]int{}}
	t.Logf("logs in %s", logs)
	t.Cleanup(func() {
		if !t.Failed() {
			_ = os.RemoveAll(logs)
			return
		}
		t.Logf("the logs are in %s and end with:\n%s", logs, logTails(logs))
	})
	return j, logs
}

// logTails returns the last lines of each log in a directory.
func logTails(folder string) string {
	var b strings.Builder
	paths, _ := filepath.Glob(filepath.Join(folder, "*")) // the pattern is valid
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			text = []byte(err.Error())
		}
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		fmt.Fprintf(&b, "%s:\n%s\n", filepath.Base(path), strings.Join(lines[max(0, len(lines)-25):], "\n"))
	}
	return b.String()
}

// deploy creates the functions, sources and triggers.
func (c *cluster) deploy(cl *client.Client, socket string) {
	c.t.Helper()
	program := filepath.Join(c.bin, "subscriber")
	spec := wire.FunctionSpec{
		MemoryBytes: 64 << 20, TimeoutMS: 25_000, Concurrency: 16, Env: map[string]string{report.SocketVariable: socket},
	}
	nodetest.Deploy(c.t, cl, listener, program, spec)
	for _, s := range sources() {
		if s.kind != "async" && s.kind != "route" {
			if _, err := cl.PutSource(c.t.Context(), "default", s.kind, s.name, wire.SourceSpec{}, 0); err != nil {
				c.t.Fatal(err)
			}
		}
		for _, name := range s.subscribers {
			nodetest.Deploy(c.t, cl, name, program, spec)
			if _, err := cl.PutTrigger(c.t.Context(), "default", name, s.trigger(name), 0); err != nil {
				c.t.Fatalf("make trigger %s: %v", name, err)
			}
		}
	}
}

// settle waits until the queues are drained and every accepted event is accounted for,
// and returns the history. The rules report any events that are still missing.
func (c *cluster) settle(cl *client.Client, functions *collector, sent []history.Sent, schedules []schedule) *history.History {
	deadline := time.Now().Add(waitTimeout)
	pause := time.NewTicker(500 * time.Millisecond)
	defer pause.Stop()
	for {
		h := &history.History{}
		err := c.waiting(cl)
		if err == nil {
			h.Dead, err = c.deadLetters(cl)
		}
		h.Arrivals = functions.seen()
		h.Sent = slices.Clone(sent)
		for _, b := range schedules { // schedules keep running, so include every run so far
			h.Sent = append(h.Sent, b.runs(time.Now())...)
		}
		if n, example := h.Missing(); err == nil && n > 0 {
			err = fmt.Errorf("%d events are missing: %s", n, example)
		}
		if err == nil {
			return h
		}
		if time.Now().After(deadline) {
			c.t.Errorf("after %v of calm: %v", waitTimeout, err)
			return h
		}
		<-pause.C
	}
}

// waiting describes the remaining backlog.
func (c *cluster) waiting(cl *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	backlog, err := cl.Backlog(ctx, "default")
	if err != nil {
		return err
	}
	var left []string
	for _, q := range backlog.Queues {
		if n := q.Ready + q.Delayed + q.Leased; n > 0 {
			left = append(left, fmt.Sprintf("%s/%s has %d ready, %d delayed, %d at work", q.Kind, q.Name, q.Ready, q.Delayed, q.Leased))
		}
	}
	for _, s := range backlog.Streams {
		for name, at := range s.Triggers {
			if at < s.Last {
				left = append(left, fmt.Sprintf("%s is at %d of %d in %s/%s", name, at, s.Last, s.Kind, s.Name))
			}
		}
	}
	if len(left) > 0 {
		return errors.New(strings.Join(left, "; "))
	}
	return nil
}

// deadLetters reads all dead letters.
func (c *cluster) deadLetters(cl *client.Client) (dead []history.Letter, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	backlog, err := cl.Backlog(ctx, "default")
	if err != nil {
		return nil, err
	}
	for _, q := range backlog.Queues {
		if q.Name == tenantFunction { // tenants.audit accounts for those
			continue
		}
		query := client.BrowseQuery{Dead: true, Max: 1000}
		for more := q.Dead > 0; more; {
			page, err := cl.Browse(ctx, "default", q.Kind, q.Name, query)
			if err != nil {
				return nil, err
			}
			for _, m := range page.Items {
				dead = append(dead, c.letter(q, &m))
				query.After = m.Seq
			}
			more = page.More
		}
	}
	return dead, nil
}

func (c *cluster) letter(q wire.QueueStatus, m *wire.StoredEvent) history.Letter {
	l := history.Letter{Subscriber: q.Name, Reason: m.Reason}
	for _, s := range sources() {
		if s.kind == q.Kind && s.name == q.Name { // a plain queue holds its subscriber's dead letters
			l.Subscriber = s.subscribers[0]
		}
	}
	// Changes have the API's format here, not the one that functions receive.
	var e struct {
		ID  string                 `json:"id"`
		Key string                 `json:"key"`
		New *struct{ Text string } `json:"new"`
	}
	text := m.Content()
	err := json.Unmarshal(text, &e)
	if e.New != nil {
		err = json.Unmarshal([]byte(e.New.Text), &e)
	}
	if m.Size > 0 { // the page had no room for its payload
		e.ID, err = m.ID, nil
	}
	if l.ID = cmp.Or(e.ID, e.Key); err != nil || l.ID == "" || m.Reason == events.ReasonLost {
		c.t.Errorf("a dead letter of %s/%s is %q: %v", q.Kind, q.Name, text, err)
	}
	if at := m.Attributes[asserted.Scheduled]; at != "" {
		l.Subscriber, l.ID = listener, runID(l.ID, at)
	}
	return l
}

// judge fails the test for each violated rule and prints the history of the first
// violation.
func (c *cluster) judge(h *history.History) {
	found := h.Check()
	for _, p := range found[:min(len(found), 20)] {
		c.t.Error(p)
		for _, id := range p.Events {
			c.t.Log(h.Story(id))
		}
	}
	if len(found) > 20 {
		c.t.Errorf("and %d problems more", len(found)-20)
	}
	c.reportCrashes()
}

func (c *cluster) reportCrashes() {
	for _, m := range c.nodes {
		m.mu.Lock()
		for _, text := range m.crashes {
			c.t.Error(text)
		}
		m.mu.Unlock()
	}
}

// table formats the outcomes by source.
func table(h *history.History) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "source\taccepted\trefused\tdelivered\tdoubles\tdead letters\t")
	for _, t := range h.Tallies() {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t\n", t.Source, t.Accepted, t.Refused, t.Delivered, t.Doubles, t.Dead)
	}
	_ = w.Flush() // to memory
	return b.String()
}
