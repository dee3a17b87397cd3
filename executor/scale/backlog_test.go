package scale

import (
	"math"
	"testing"
	"time"
)

// backlogNode has two CPUs, which are idle unless its calls compute.
func backlogNode(computing bool) Node {
	n := Node{Timeout: 30 * time.Second}
	n.CPU = CPU{Share: 2, Busy: 1}
	if computing {
		n.CPU.Each = 2
	}
	return n
}

// fill offers events for a while, as the dispatcher does. None of them finishes.
func fill(b *Backlog, n *Node, now *time.Time, length time.Duration) int {
	for end := now.Add(length); now.Before(end); *now = now.Add(20 * time.Millisecond) {
		for n.Running < 5000 && b.Room(*now, *n) > 0 {
			b.Admit(*now)
			n.Running++
		}
	}
	return n.Running
}

// finish reports calls that have each waited and computed that long.
func finish(b *Backlog, now time.Time, calls int, wait, cpu time.Duration) {
	all := time.Duration(calls)
	b.Add(now, Reading{finished: calls, took: all * (wait + cpu), ran: all * cpu, busy: wait + cpu})
}

func TestBacklogAdmitsByCost(t *testing.T) {
	t.Parallel()
	const ms, s = time.Millisecond, time.Second
	for _, c := range []struct {
		name        string
		finished    int
		wait, cpu   time.Duration
		known       Cost
		computing   bool
		seen        bool // the CPUs have been idle during a wait
		after       time.Duration
		least, most int
	}{
		{name: "unknown calls that compute get one place for each CPU", computing: true, after: time.Minute, least: 2, most: 2},
		{name: "unknown calls that wait begin slowly", after: s, least: 3, most: 3},
		{name: "they get five places for each CPU", after: 6*s + 20*ms, least: 10, most: 10},
		{name: "and then a plain pool", after: 12 * s, least: 32, most: 34},
		{name: "only the window limits them once they may hang", after: 15*s + 20*ms, least: 5000, most: 5000},
		{name: "calls that compute", finished: 100, cpu: s, computing: true, after: time.Minute, least: 2, most: 2},
		{name: "calls that only seem to wait, inside their instance", finished: 100, wait: 5 * s, cpu: s, computing: true, after: time.Minute, least: 2, most: 2},
		{name: "cheap calls are no reason to begin many", finished: 2000, wait: ms, cpu: 50 * time.Microsecond, after: s, least: 2, most: 2},
		{name: "calls that wait as long", finished: 100, wait: s, cpu: s, after: s, least: 5, most: 6},
		{name: "calls that only wait", finished: 2000, wait: s, cpu: 100 * time.Microsecond, after: 200 * ms, least: 5000, most: 5000},
		{name: "heavy calls begin at a pace", finished: 100, wait: 10 * s, cpu: s, seen: true, after: 20 * ms, least: 7, most: 8},
		{name: "the timeout bounds their work", finished: 100, wait: 20 * s, cpu: s, after: 20 * s, least: 16, most: 16},
		{name: "an estimate stands in for results", known: Cost{Call: s, CPU: 10 * ms}, after: 2 * s, least: 200, most: 230},
		{name: "an estimate limits", known: Cost{Call: 5 * s, CPU: 5 * s}, after: 15 * s, least: 2, most: 2},
		{name: "results override it", known: Cost{Call: s, CPU: ms}, finished: 1, cpu: s, after: s, least: 2, most: 2},
		{name: "a wrong estimate expires", known: Cost{Call: s, CPU: s}, after: 45 * s, least: 5000, most: 5000},
		{name: "so do old results", finished: 100, cpu: s, after: 45 * s, least: 5000, most: 5000},
	} {
		var b Backlog
		now := time.Unix(1000, 0)
		n := backlogNode(c.computing)
		n.Known = c.known
		b.Room(now, n)
		finish(&b, now, c.finished, c.wait, c.cpu)
		if c.seen {
			b.wait = c.wait
		}
		if got := fill(&b, &n, &now, c.after); got < c.least || got > c.most {
			t.Errorf("%s: %d calls run after %v, want %d to %d", c.name, got, c.after, c.least, c.most)
		}
	}
}

func TestUnknownCallsThatComputeSlowTheirRamp(t *testing.T) {
	t.Parallel()
	var b Backlog
	now := time.Unix(1000, 0)
	n := backlogNode(false)
	b.Add(now, Reading{ran: time.Minute}) // before they began to wait
	for range 12 {
		fill(&b, &n, &now, time.Second)
		b.Add(now, Reading{ran: time.Second}) // one of the two CPUs
	}
	if n.Running < 10 || n.Running > 11 {
		t.Errorf("%d calls run, want about five for each CPU", n.Running)
	}
}

func TestOnlyAPauseRestartsTheRampOfUnknownCalls(t *testing.T) {
	t.Parallel()
	var b Backlog
	now := time.Unix(1000, 0)
	n := backlogNode(false)
	fill(&b, &n, &now, n.Timeout)
	n.Running = 0 // all have timed out
	if got := fill(&b, &n, &now, time.Second); got != 5000 {
		t.Errorf("%d calls follow those that hung", got)
	}
	n.Running = 0
	now = now.Add(2 * forgetAfter)
	if got := fill(&b, &n, &now, time.Second); got != 3 {
		t.Errorf("%d calls run after a pause, want 3", got)
	}
}

func TestOnlyTheirOwnWaitsLetCheapCallsRunTogether(t *testing.T) {
	t.Parallel()
	const cpu = 100 * time.Microsecond
	for name, c := range map[string]struct {
		handler, quickest, others time.Duration
		many                      bool
	}{
		"empty calls on a busy node":           {cpu, 40 * ms, 40 * ms, false},
		"calls that query a database":          {3 * ms, 4 * ms, 4 * ms, true},
		"empty requests on a busy node":        {0, ms, 20 * ms, false},
		"requests that all query a database":   {0, 5 * ms, 8 * ms, true},
		"requests of which most wait for long": {0, ms, 50 * ms, true},
	} {
		now := time.Unix(1000, 0)
		p := NewPool(Limits{CPUs: 2, Share: 2, Concurrency: 1000, Timeout: 30 * time.Second})
		in := new(Instance)
		p.Start(in)
		p.Ready(now, in, Startup{Concurrency: 1000, Window: 1000, Memory: 1 << 30})
		for i := range 100 {
			took := c.others
			if i%20 == 0 {
				took = c.quickest
			}
			d, _ := p.Arrive(now, &Call{Class: Event})
			now = now.Add(took)
			p.Observe(now, in, Observation{Read: 1})
			p.Offer(now)
			d.Slot.Handler = c.handler
			p.Finish(now, d.Slot, took)
			p.Read(now, in, Usage{Ran: cpu})
		}
		const burst = 2 * int(burstTime/cpu)
		if room := p.Offer(now).Now - burst; room > 20 != c.many || !c.many && room != 2 {
			t.Errorf("%s: room for %d", name, room)
		}
	}
}

func TestQuickCallsComeInBurstsIfTheyShareAnInstance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cpu    time.Duration
		shared bool
		want   int
	}{
		{time.Microsecond, true, 2 + 2*maxBurst},
		{240 * time.Microsecond, true, 2 + 2*4},
		{2 * ms, true, 2},
		{time.Microsecond, false, 2},
	} {
		n := Node{CPU: CPU{Share: 2}, Timeout: 30 * time.Second, Shared: c.shared, Known: Cost{Call: c.cpu, CPU: c.cpu}}
		if got := new(Backlog).Room(time.Unix(1000, 0), n); got != c.want {
			t.Errorf("%+v: room for %d", c, got)
		}
	}
}

// Each call fetches for 300 ms and computes for 300 ms, on one CPU. The kernel reports waits for that CPU.
func TestOnlyTheCallsOwnWaitsForACPUShortenTheirCost(t *testing.T) {
	t.Parallel()
	const phase = 300 * ms
	for name, c := range map[string]struct {
		calls, threads   int
		computed, waited time.Duration
		unseen           time.Duration // of each call's wait for the others
	}{
		"a runtime's thread waits beside the call":      {calls: 1, computed: phase, waited: phase},
		"the call waits for another program":            {calls: 1, computed: 2 * phase, waited: phase},
		"four threads wait for each other":              {calls: 4, computed: 4 * phase, waited: 12 * phase},
		"only Go's monitor waits beside two goroutines": {calls: 2, threads: 1, computed: 2 * phase, waited: 2 * phase, unseen: phase},
	} {
		now := time.Unix(1000, 0)
		p := NewPool(Limits{CPUs: 1, Share: 1, Concurrency: 10, Timeout: 30 * time.Second})
		in := new(Instance)
		p.Start(in)
		p.Ready(now, in, Startup{Concurrency: 10, Window: 10, Memory: 1 << 30, Threads: c.threads})
		slots := make([]Slot, c.calls)
		for i := range slots {
			slots[i] = p.take(now, in, &Call{Class: Event})
			slots[i].Handler = phase + c.computed
		}
		now = now.Add(phase)
		p.Read(now, in, Usage{})
		now = now.Add(c.computed)
		for _, s := range slots {
			p.Finish(now, s, s.Handler)
		}
		p.Read(now, in, Usage{Ran: time.Duration(c.calls) * phase, Waited: c.waited})
		if got := p.Estimate(); got.Call.Round(ms) != 2*phase+c.unseen || got.CPU.Round(ms) != phase {
			t.Errorf("%s: a call takes %v, and computes for %v of that", name, got.Call, got.CPU)
		}
	}
}

func TestBacklogBlamesOnlyACrowdThatComputes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name              string
		running, finished int
		ran               time.Duration
		computing, want   bool
	}{
		{name: "a crowd", running: 60, finished: 10, ran: 10 * time.Second, computing: true, want: true},
		{name: "a crowd without a result", running: 60, ran: time.Minute, computing: true, want: true},
		{name: "one for each CPU", running: 2, ran: time.Minute, computing: true},
		{name: "one hangs among healthy ones", running: 6, finished: 10, ran: 10 * time.Second, computing: true},
		{name: "all hang", running: 1000, ran: time.Second},
	} {
		var b Backlog
		now := time.Unix(1000, 0)
		b.Add(now, Reading{finished: c.finished, ran: c.ran, took: 100 * c.ran, busy: time.Second})
		n := backlogNode(c.computing)
		n.Running = c.running
		if got := b.Crowded(now, n); got != c.want {
			t.Errorf("%s: crowded is %v", c.name, got)
		}
		n.Running = c.running / 2
		if c.want && b.Room(now, n) > 0 {
			t.Errorf("%s: more than half as many may run", c.name)
		}
	}
}

func TestBacklogRecoversFromCrowding(t *testing.T) {
	t.Parallel()
	var b Backlog
	now := time.Unix(1000, 0)
	n := backlogNode(false)
	b.Room(now, n)
	b.ceiling, b.heldUntil = 4, now.Add(Target)
	finish(&b, now, 100, time.Second, time.Millisecond)
	if got := fill(&b, &n, &now, time.Second); got != 4 {
		t.Errorf("%d calls run, want 4", got)
	}
	finish(&b, now, 4, time.Second, time.Millisecond)
	if got := fill(&b, &n, &now, time.Second); got != 6 {
		t.Errorf("%d calls run after four results, want 6", got)
	}
}

func TestCompany(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		proven int
		used   float64
		want   int
	}{
		{"small calls", 2, 1.0 / 128, 192},
		{"large calls", 1, 0.25, 3},
		{"one more is tried", 1, 0.6, 2},
		{"short of memory", 3, 0.8, 3},
		{"no memory", 1, 0, math.MaxInt32},
	} {
		if got := company(c.proven, c.used); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestATimeOutOfOrderDoesNotStopABacklog(t *testing.T) {
	var b Backlog
	now := time.Unix(1000, 0)
	n := Node{CPU: CPU{Share: 2, Busy: 1}, Timeout: time.Minute, Known: Cost{Call: time.Millisecond, CPU: time.Millisecond}}
	b.Room(now, n)
	b.Room(now.Add(-time.Millisecond), n)
	n.CPU.Busy = 0
	if room := b.Room(now.Add(time.Second), n); room < 2 {
		t.Errorf("an idle node has room for %d events", room)
	}
}
