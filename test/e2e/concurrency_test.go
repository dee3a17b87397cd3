package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
)

// stay is the minimum duration of each execution. It is shorter than the grace period
// for abandoned calls.
const stay = 300 * time.Millisecond

// TestMaxConcurrencyIsNeverExceeded overloads a function through all nodes during a deploy, a
// rollback, a drain and a leader crash. The executions' own start times must show that
// concurrency never exceeded the reservation.
func TestMaxConcurrencyIsNeverExceeded(t *testing.T) {
	t.Parallel()
	const maxConcurrency = 4
	c := newCluster(t, 3)
	spec := wire.FunctionSpec{MaxConcurrency: maxConcurrency, TimeoutMS: 3000, MaxQueued: new(uint32), Concurrency: 2}
	c.deploy("till", spec)
	c.awaitHealthy(3, formTime)
	b := watchExecutions(t, c.nodes...)
	l := startLoadOf(c, c.once(), ledger.Order{Op: ledger.OpStay, HoldMS: stay.Milliseconds()}, 12, "till")
	defer l.finish()
	ids := map[*node]string{}
	for _, n := range c.nodes {
		ids[n] = c.id(n)
		await(t, 30*time.Second, "load runs on "+n.name, func() error { return l.ranOn(ids[n], time.Time{}) })
	}

	c.deploy("till", spec) // both versions run for a moment
	deployed := time.Now()
	await(t, 30*time.Second, "the new version runs", func() error { return l.ranOn("", deployed) })
	if _, err := c.client().Rollback(t.Context(), "default", "till", wire.RollbackRequest{}); err != nil {
		t.Fatal(err)
	}
	rolled := time.Now()
	await(t, 30*time.Second, "the version before runs again", func() error { return l.ranOn("", rolled) })

	drained := c.nodes[1]
	c.covey("node", "drain", drained.name, "--data-dir", c.nodes[0].dir)
	await(t, time.Minute, "the share of "+drained.name+" is with the others", func() error { return c.sharesOn(maxConcurrency, ids, drained) })
	c.covey("node", "resume", drained.name, "--data-dir", c.nodes[0].dir)
	await(t, time.Minute, drained.name+" has a share again", func() error { return c.sharesOn(maxConcurrency, ids) })

	victim := c.leader()
	k := killing{node: victim, id: ids[victim], begun: time.Now()}
	b.killKeeping(victim)
	k.end = time.Now()
	await(t, 2*time.Minute, "the share of "+victim.name+" is with the others", func() error { return c.sharesOn(maxConcurrency, ids, victim) })
	victim.start()
	await(t, 2*time.Minute, victim.name+" has a share again", func() error { return c.sharesOn(maxConcurrency, ids) })
	back := time.Now()
	await(t, time.Minute, victim.name+" is used again", func() error { return l.ranOn(ids[victim], back) })

	entries := l.finish()
	b.read(c.nodes...)
	b.readLogs(c.client(), "till")
	most, refused := b.overlap(k), 0
	for _, e := range entries {
		p := problem(e.err)
		switch {
		case e.err == nil:
		case p != nil && p.Status == http.StatusTooManyRequests:
			refused++
			if p.RetryAfter <= 0 {
				t.Fatalf("a refusal does not say when to come again: %v", e.err)
			}
		case e.end.Before(k.begun) || e.start.After(back):
			t.Errorf("%s failed, and no node was missing: %v", e.id, e.err)
		}
	}
	t.Logf("%d calls, %d refused, at most %d at once", len(entries), refused, most)
	if most > maxConcurrency {
		t.Errorf("%d executions at once, the limit is %d", most, maxConcurrency)
	}
	if refused == 0 {
		t.Error("no call was refused: the load was too small to show anything")
	}
}

// sharesOn checks that the nodes' shares add up to the reservation and that the
// excluded nodes have none.
func (c *cluster) sharesOn(maxConcurrency int, ids map[*node]string, without ...*node) error {
	up := c.others(without...)
	f, err := c.client(up...).Function(c.t.Context(), "default", "till")
	if err != nil {
		return err
	}
	sum := 0
	for _, s := range f.Shares {
		sum += s.Share
		if s.Releasing > 0 || slices.ContainsFunc(without, func(n *node) bool { return ids[n] == s.Node }) {
			return fmt.Errorf("shares are %+v", f.Shares)
		}
	}
	if sum != maxConcurrency || len(f.Shares) != len(up) {
		return fmt.Errorf("shares are %+v", f.Shares)
	}
	return nil
}

// overlap returns the peak number of concurrent executions. Each counts only while it
// was certainly running: from its start for the requested duration, or until its node
// was about to be killed.
func (b *executionLog) overlap(kills ...killing) (most int) {
	type moment struct {
		at    time.Time
		delta int
	}
	var moments []moment
	b.mu.Lock()
	for _, e := range b.executions {
		end := e.Began.Add(stay)
		for _, k := range kills {
			if e.Node == k.id && e.Began.Before(k.begun) && end.After(k.begun) {
				end = k.begun
			}
		}
		moments = append(moments, moment{e.Began, 1}, moment{end, -1})
	}
	b.mu.Unlock()
	if len(moments) == 0 {
		b.t.Error("nothing ran")
	}
	slices.SortFunc(moments, func(x, y moment) int {
		if c := x.at.Compare(y.at); c != 0 {
			return c
		}
		return x.delta - y.delta
	})
	now := 0
	for _, m := range moments {
		now += m.delta
		most = max(most, now)
	}
	return most
}

// TestMaxConcurrencyFailsClosedWithoutALeader stops two of three nodes. After a while, the
// survivor must reject calls to a function with a concurrency limit until the others
// return. Other functions are unaffected.
func TestMaxConcurrencyFailsClosedWithoutALeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.deploy("till", wire.FunctionSpec{MaxConcurrency: 9, TimeoutMS: 3000})
	free := c.deploy("free", wire.FunctionSpec{TimeoutMS: 3000})
	c.awaitHealthy(3, formTime)
	last := c.nodes[2]
	var dirs []string
	for _, n := range c.nodes {
		dirs = append(dirs, n.dir)
	}
	nodetest.AwaitCode(t, free, dirs...)
	cl := c.once(last)
	note := ledger.Order{Op: ledger.OpNote}
	mustCall(t, cl, "till", note, nil)
	mustCall(t, cl, "free", note, nil)

	for _, n := range c.nodes[:2] {
		n.kill()
	}
	refusal := func(words string) error {
		_, err := call(t.Context(), cl, "till", note, nil)
		if p := problem(err); p == nil || p.Status != http.StatusTooManyRequests || !strings.Contains(p.Detail, words) {
			return fmt.Errorf("a call got %w", cmp.Or(err, errors.New("an answer")))
		}
		return nil
	}
	await(t, time.Minute, "calls are refused", func() error { return refusal("leader") })
	for range 50 { // no leader can be elected
		if err := refusal(""); err != nil {
			t.Fatal(err)
		}
		mustCall(t, c.client(last), "free", note, nil)
	}
	for _, n := range c.nodes[:2] {
		n.start()
	}
	await(t, time.Minute, "calls are let in again", func() error {
		_, err := call(t.Context(), cl, "till", note, nil)
		return err
	})
}
