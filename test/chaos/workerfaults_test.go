package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/chaos/history"
	"github.com/covey-dev/covey/test/testenv"
)

// lease is how long the other engines wait for one that has stopped renewing its own.
const lease = 20 * time.Second

// workerLists are the Worker's paths for its lists in D1 and in a Durable Object.
var workerLists = []string{"/d1", "/object"}

// Each fault is followed by a full recovery. A short run has room for one or two, and ten minutes for all.
func TestIntegrationWorkerLosesNoWrite(t *testing.T) {
	testenv.Slow(t)
	seed, length := settings(t, testenv.Size(30*time.Second, 10*time.Minute))
	w := newWorker(t, "minInstances: 3")
	load := w.startAppends()
	load.awaitProgress()
	random := rand.New(rand.NewPCG(seed, 0))
	var round []workerFault
	for end := time.Now().Add(length); time.Now().Before(end); round = round[1:] {
		if len(round) == 0 {
			round = w.faults(random)
		}
		load.endure(round[0])
	}
	w.reportCrashes()

	backup, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	w.check(err)
	defer backup.Close()
	backedUp := time.Now()
	_, err = w.client(w.leader()).Backup(t.Context(), backup)
	w.check(err)
	load.awaitProgress()
	load.stop()
	load.judge("after the faults", time.Now())

	w.writers.stop()
	for _, m := range w.nodes {
		w.check(m.destroy())
	}
	m := w.nodes[0]
	_, err = backup.Seek(0, io.SeekStart)
	w.check(errors.Join(err, m.run(m.command(t.Context(), "backup", "restore", "-"), backup), m.joined()))
	load.judge("in the backup", backedUp)
	t.Logf("%v: %s", length, w.journal.counts())
}

// workerFault is a fault that is aimed at the engine that has the database.
type workerFault struct {
	name   string
	length time.Duration
	begin  func(e engine, others []*machine) (undo func())
}

// faults returns each fault once, in random order, or those named in COVEY_CHAOS_FAULTS.
func (w *worker) faults(random *rand.Rand) []workerFault {
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least)))
	}
	outlasting := func() time.Duration { return between(lease+5*time.Second, 2*lease) }
	freeze := func(e engine, _ []*machine) func() {
		signal := e.signal(syscall.SIGSTOP)
		return func() { signal(syscall.SIGCONT) }
	}
	all := []workerFault{
		{"crash", 0, func(e engine, _ []*machine) func() { e.signal(syscall.SIGKILL); return func() {} }},
		{"kill", outlasting(), func(e engine, _ []*machine) func() { return w.kill(e.on) }},
		{"blackout", time.Second, func(engine, []*machine) func() { return w.kill(w.nodes...) }},
		{"quorum", outlasting(), func(_ engine, others []*machine) func() { return w.kill(others...) }},
		{"stall", between(time.Second, lease), freeze},
		{"freeze", outlasting(), freeze},
		{"pause", outlasting(), func(e engine, _ []*machine) func() {
			e.on.signal(syscall.SIGSTOP)
			return func() { e.on.signal(syscall.SIGCONT) }
		}},
		{"flap", between(time.Second, lease), func(e engine, others []*machine) func() { return w.isolate(e.on, others) }},
		{"cut", outlasting(), func(e engine, others []*machine) func() { return w.isolate(e.on, others) }},
		{"link", outlasting(), func(e engine, others []*machine) func() { return w.isolate(e.on, others[random.IntN(2):][:1]) }},
		{"mute", outlasting(), func(e engine, others []*machine) func() { return w.net.cut(addresses(e.on), addresses(others...)) }},
		{"deploy", 0, func(engine, []*machine) func() {
			w.check(w.deployNext())
			return func() {}
		}},
		{"rollback", 0, func(engine, []*machine) func() {
			w.check(w.deployNext())
			w.check(w.cli("rollback", "shop/ledger", "--yes"))
			return func() {}
		}},
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	all = slices.DeleteFunc(all, func(f workerFault) bool { return !isChosen(f.name) })
	if len(all) == 0 {
		w.t.Skip("COVEY_CHAOS_FAULTS names none of this test's faults")
	}
	return all
}

func (w *worker) kill(machines ...*machine) (restart func()) {
	for _, m := range machines {
		m.end(syscall.SIGKILL)
	}
	return func() {
		for _, m := range machines {
			w.check(m.start())
		}
	}
}

func (w *worker) isolate(m *machine, from []*machine) (heal func()) {
	there, back := w.net.cut(addresses(m), addresses(from...)), w.net.cut(addresses(from...), addresses(m))
	return func() { there(); back() }
}

func addresses(machines ...*machine) (all []netip.Addr) {
	for _, m := range machines {
		all = append(all, m.addr)
	}
	return all
}

// attempt is an append to one of the Worker's lists, through a node.
type attempt struct {
	history.Append
	list    string
	through *machine
	err     error
}

// appenders call the Worker through every node.
type appenders struct {
	*worker
	stop func()

	mu       sync.Mutex
	attempts []attempt // guarded by mu; in the order of their ends
}

func (w *worker) startAppends() *appenders {
	ctx, cancel := context.WithCancel(w.t.Context())
	a := &appenders{worker: w}
	var running sync.WaitGroup
	a.stop = func() {
		cancel()
		running.Wait()
	}
	w.t.Cleanup(a.stop)
	// Callers do not wait for each other, as users do not. A call that hangs would otherwise hide a recovery.
	for _, m := range w.nodes {
		for _, list := range workerLists {
			running.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					running.Go(func() { a.send(m, list, fmt.Sprint(m.name, "/", n)) })
					wait(ctx, rand.N(500*time.Millisecond))
				}
			})
		}
	}
	return a
}

func (a *appenders) send(m *machine, list, id string) {
	x := attempt{Append: history.Append{ID: id, Began: time.Now()}, list: list, through: m}
	x.err = a.call(a.t.Context(), m, "POST "+list, id, &x.Position)
	a.mu.Lock()
	defer a.mu.Unlock()
	x.Ended = time.Now()
	a.attempts = append(a.attempts, x)
}

// since returns the attempts that have ended since a time.
func (a *appenders) since(from time.Time) []attempt {
	a.mu.Lock()
	defer a.mu.Unlock()
	i, _ := slices.BinarySearchFunc(a.attempts, from, func(x attempt, t time.Time) int { return x.Ended.Compare(t) })
	return slices.Clone(a.attempts[i:])
}

// awaitProgress waits until minInstances is restored, and each node has acknowledged several new appends to each list.
func (a *appenders) awaitProgress() {
	a.t.Helper()
	began := time.Now()
	testenv.Within(a.t, waitTimeout, "the Worker makes progress", func() error {
		recent := a.since(began)
		for _, m := range a.nodes {
			for _, list := range workerLists {
				var last error
				streak := 0
				for _, x := range recent {
					if x.through != m || x.list != list || x.Began.Before(began) {
						continue
					}
					streak++
					if x.err != nil {
						streak = 0
						last = x.err
					}
				}
				if streak < 5 {
					return fmt.Errorf("%s through %s has %d successes in a row; the last error is %v", list, m.name, streak, last)
				}
			}
		}
		if n := len(a.engines()); n < len(a.nodes) {
			return fmt.Errorf("%d instances are running", n)
		}
		return nil
	})
}

// endure injects a fault, waits for the recovery, and logs what the fault has cost.
func (a *appenders) endure(f workerFault) {
	var victim engine
	testenv.Eventually(a.t, "find the database", func() (err error) {
		victim, err = a.owner()
		return err
	})
	before := a.engines()
	began := time.Now()
	a.journal.fault(f.name, victim.on.name, f.length)
	undo := f.begin(victim, slices.DeleteFunc(slices.Clone(a.nodes), func(m *machine) bool { return m == victim.on }))
	wait(a.t.Context(), f.length)
	undo()
	a.journal.note("%s: over", f.name)
	if f.name == "deploy" || f.name == "rollback" {
		testenv.Within(a.t, waitTimeout, "the old instances stop", func() error {
			for _, e := range a.engines() {
				if slices.ContainsFunc(before, func(old engine) bool { return old.PID == e.PID }) {
					return fmt.Errorf("%s has one", e.on.name)
				}
			}
			return nil
		})
	}
	a.awaitHealthy()
	a.awaitProgress()
	a.t.Logf("%s %s of %s for %v: %s", began.Format(clock), f.name, victim.on.name, f.length.Round(time.Second), cost(a.since(began), began))
}

// cost describes the longest time without a write to D1, and the errors.
func cost(attempts []attempt, began time.Time) string {
	reference := regexp.MustCompile(`\w{20,}`)
	var gap, slowest time.Duration
	last := began
	failures := map[string][]time.Duration{}
	for _, x := range attempts {
		slowest = max(slowest, x.Ended.Sub(x.Began))
		if err := x.err; err != nil {
			if errors.Is(err, errNoAnswer) {
				err = errNoAnswer
			}
			text := fmt.Sprintf("%.220s", reference.ReplaceAllString(err.Error(), "…"))
			failures[text] = append(failures[text], x.Ended.Sub(began).Round(time.Second))
		} else if x.list == workerLists[0] {
			gap = max(gap, x.Ended.Sub(last))
			last = x.Ended
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "D1 paused for %.1f s, and the slowest of %d calls took %.1f s", gap.Seconds(), len(attempts), slowest.Seconds())
	for _, text := range slices.Sorted(maps.Keys(failures)) {
		at := failures[text]
		fmt.Fprintf(&b, "\n%5d from %v to %v: %s", len(at), at[0], at[len(at)-1], text)
	}
	return b.String()
}

// judge reads the lists through the first node. They must have all that was acknowledged before a time.
func (a *appenders) judge(where string, copied time.Time) {
	for _, path := range workerLists {
		var list []string
		testenv.Within(a.t, waitTimeout, "read "+path+" "+where, func() error { return a.call(a.t.Context(), a.nodes[0], "GET "+path, "", &list) })
		var appends []history.Append
		acknowledged := 0
		for _, x := range a.since(time.Time{}) {
			if x.list == path {
				appends = append(appends, x.Append)
				acknowledged += min(x.Position, 1)
			}
		}
		problems := history.CheckAppends(appends, list, copied)
		if len(problems) > 0 {
			a.t.Errorf("%s has %d problems %s:\n%s", path, len(problems), where, strings.Join(problems[:min(len(problems), 20)], "\n"))
		}
		a.t.Logf("%s has %d entries %s; %d of %d appends were acknowledged", path, len(list), where, acknowledged, len(appends))
	}
	a.checkIntegrity(a.nodes[0])
}
