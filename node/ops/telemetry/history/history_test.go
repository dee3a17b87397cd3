package history

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

var epoch = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// node is a History with counters and a clock that the test controls.
type node struct {
	*History
	now, created time.Time
	traffic      []invoke.VersionTraffic
}

func newNode(dir string, now time.Time, versions int) *node {
	n := &node{now: now, created: epoch}
	for i := range versions {
		n.traffic = append(n.traffic, invoke.VersionTraffic{Key: state.VersionKey{App: "shop", Function: state.FunctionName(fmt.Sprint("f", i)), Number: 1}})
	}
	n.History = New(Config{
		Dir: dir, Now: func() time.Time { return n.now }, Sample: func(uint64) ([]invoke.VersionTraffic, uint64) { return n.traffic, 0 },
		Exists: func(state.VersionKey) bool { return true }, Created: func(state.FunctionKey) time.Time { return n.created },
	})
	n.load()
	return n
}

// call gives every version calls in one bucket. Each bucket from 8 on is 1/8 of a doubling.
func (n *node) call(calls uint64, bucket int) {
	for i := range n.traffic {
		n.traffic[i].Calls += calls
		n.traffic[i].Times[bucket] += calls
	}
}

func (n *node) nextMinute(t testing.TB) {
	n.now = n.now.Add(time.Minute)
	if err := n.endMinute(); err != nil {
		t.Fatal(err)
	}
}

func (n *node) fail(function, id, text string) {
	n.Observe(wire.Record{App: "shop", Function: function, Version: 1, RequestID: id, Error: text, Start: n.now}, true)
}

func report(step time.Duration, nodes ...*node) (lines []string) {
	var parts []Part
	for _, n := range nodes {
		parts = append(parts, n.Query(wire.HistoryQuery{App: "shop", Since: epoch, Step: step}))
	}
	h := Merge(parts)
	for _, r := range h.Rows {
		lines = append(lines, fmt.Sprint(r.Start.Format("15:04 "), r.Calls, " ", r.P50, " ", r.P99))
	}
	for _, g := range h.Groups {
		lines = append(lines, fmt.Sprint(g.Calls, " ", g.RequestID, " ", g.Error))
	}
	return lines
}

func expect(t *testing.T, got []string, want string) {
	t.Helper()
	if strings.Join(got, "; ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHistoryMergesNodesAndSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	a, b := newNode(dir, epoch, 1), newNode(t.TempDir(), epoch, 1)
	a.call(99, 1)
	a.call(1, 7)
	a.fail("f0", "r1", "no order 17")
	a.nextMinute(t)
	b.nextMinute(t)
	a.call(10, 2)
	b.call(30, 5)
	b.fail("f0", "r2", "no order a4f9")
	b.fail("f0", "r3", "no customer")
	const groups = "2 r2 no order a4f9; 1 r3 no customer"
	const want = "12:00 100 1.5µs 1.5µs; 12:01 40 5.5µs 5.5µs; " + groups
	expect(t, report(time.Minute, a, b), want)
	expect(t, report(0, a, b), "12:00 140 1.5µs 5.5µs; "+groups)

	a.nextMinute(t)
	a = newNode(dir, a.now, 1)
	expect(t, report(time.Minute, a, b), want)
	if _, ok := a.Find("shop", "r1"); !ok {
		t.Error("the failed call is gone")
	}
	if part := a.Query(wire.HistoryQuery{App: "bank", Since: epoch}); len(part.Rows)+len(part.Groups) > 0 {
		t.Errorf("another app sees %+v", part)
	}

	files, _ := filepath.Glob(dir + "/*.minute")
	if err := os.Truncate(files[1], 20); err != nil {
		t.Fatal(err)
	}
	a = newNode(dir, a.now, 1)
	expect(t, report(time.Minute, a), "12:00 100 1.5µs 1.5µs; 1 r1 no order 17")
	a.created = a.now // deleted and created again
	expect(t, report(time.Minute, a), "")

	a.created, a.now = epoch, a.now.Add(Retention)
	a.nextMinute(t)
	expect(t, report(time.Minute, a), "")
	if files, _ = filepath.Glob(dir + "/*.minute"); len(files) > 0 {
		t.Errorf("expired files remain: %v", files)
	}
}

func TestNoisyFunctionDisplacesOnlyItsOwnErrors(t *testing.T) {
	n := newNode(t.TempDir(), epoch, 0)
	n.fail("quiet", "kept", "rare")
	for i := range 2 * maxGroups {
		n.now = n.now.Add(time.Second)
		n.fail("noisy", "x", strings.Repeat("a", i%150)+strings.Repeat(" b", 1000))
	}
	if _, ok := n.Find("shop", "kept"); !ok || len(n.groups.all) != 1+maxFunctionGroups {
		t.Errorf("%d groups remain; the quiet one is among them: %v", len(n.groups.all), ok)
	}
}

// BenchmarkFullDay reports the memory of a day of 1,000 busy functions, and times a query for
// the totals of the last hour.
func BenchmarkFullDay(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	before, n := heap(), newNode(b.TempDir(), epoch, 1000)
	for i := range 24 * 60 {
		n.call(100, i%100)
		n.nextMinute(b)
	}
	used := heap() - before
	for b.Loop() {
		Merge([]Part{n.Query(wire.HistoryQuery{Since: n.now.Add(-time.Hour)})})
	}
	b.ReportMetric(used, "MiB")
}

func TestFailedAttemptsAreRememberedWithinLimits(t *testing.T) {
	t.Parallel()
	n := newNode(t.TempDir(), epoch, 1)
	fail := func(id string, earlier int) {
		n.failed.add(&wire.Record{App: "shop", Function: "f0", RequestID: id, Start: epoch, EarlierAttempts: uint32(earlier), Error: "KeyError: x\n  at line 1"})
	}
	for i := range maxAttempts + 5 {
		fail("first", i)
	}
	if got := n.FailedAttempts("shop", "first"); len(got) != maxAttempts || got[0].Attempt != 6 || got[0].Error != "KeyError: x" {
		t.Errorf("got %+v", got)
	}
	if got := n.FailedAttempts("rival", "first"); got != nil {
		t.Errorf("another app sees %+v", got)
	}
	for i := range maxFailedCalls {
		fail(fmt.Sprint(i), 0)
	}
	if len(n.FailedAttempts("shop", "first")) != 0 || len(n.FailedAttempts("shop", "0")) != 1 {
		t.Error("the oldest call was not the one to be forgotten")
	}
	if n.created = epoch.Add(time.Second); n.FailedAttempts("shop", "0") != nil {
		t.Error("a later function with the same name has the old attempts")
	}
}
