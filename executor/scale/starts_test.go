package scale

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// These are the situations that real programs have met, and that the simulator's table lacks.
func TestStarts(t *testing.T) {
	t.Parallel()
	idle := CPU{Share: 2, Busy: 1}
	for _, c := range []struct {
		name   string
		sample Sample
		want   int
	}{
		{"a spike waits for the first shared instance", Sample{Starting: 1, Concurrency: 4000, Queued: 900, Oldest: 900 * ms, CPU: idle}, 0},
		{"a burst meets a blocked instance", Sample{Ready: 1, Concurrency: 64, Running: 2, Queued: 40, Oldest: 10 * ms, CPU: idle}, 1},
		{"the instance waits for a CPU, and so would another", Sample{Ready: 1, Concurrency: 64, headroom: 2, crowded: true, contended: true, CPU: idle}, 0},
		{"the calls have ended", Sample{Ready: 1, Concurrency: 64, headroom: 2, CPU: idle}, 0},
		{"a burst on a full node ends before a start would", Sample{Ready: 1, Concurrency: 1, Running: 1, Queued: 2, Call: 50 * ms, Evicts: true, CPU: idle}, 0},
		{"a long queue on a full node", Sample{Ready: 1, Concurrency: 1, Running: 1, Queued: 30, Call: 50 * ms, Evicts: true, CPU: idle}, 2},
		{"one quick event waits", Sample{Ready: 1, Concurrency: 1, Running: 1, Queued: 1, Events: true, Call: 2 * ms, CPU: idle}, 1},
		{"a few of many sleeping processes have woken up", Sample{Ready: 80, Concurrency: 1, Running: 80, Queued: 200, CPU: CPU{Share: 2, Busy: 80, Each: 0.05}}, 2},
	} {
		c.sample.Warm, c.sample.Start = time.Minute, time.Second
		if got, _ := Starts(c.sample); got != c.want {
			t.Errorf("%s: %d starts, want %d", c.name, got, c.want)
		}
	}
}

func TestStartsSaysWhy(t *testing.T) {
	t.Parallel()
	idle, full := CPU{Share: 2, Busy: 1}, CPU{Share: 2, Busy: 2, Each: 1}
	for want, s := range map[Reason]Sample{
		ForMinimum:  {Ready: 1, Min: 2, CPU: idle},
		ForQueue:    {Queued: 1, CPU: idle},
		ForHeadroom: {Ready: 1, headroom: 2, crowded: true, CPU: idle},
		Enough:      {Ready: 2, headroom: 2, crowded: true, CPU: idle},
		Starting:    {Ready: 1, Starting: 1, headroom: 2, crowded: true, CPU: idle},
		Ramping:     {Ready: 1, Ramping: 1, Running: 4, Queued: 9, CPU: idle},
		ShortWait:   {Ready: 1, Running: 64, Queued: 1, Call: ms, Start: time.Second, CPU: idle},
		OnePerCPU:   {Ready: 2, headroom: 2, crowded: true, limited: true, CPU: idle},
		NoCPU:       {Ready: 2, Running: 2, Queued: 9, CPU: full},
	} {
		s.Concurrency = 64
		n, got := Starts(s)
		starts := want == ForMinimum || want == ForQueue || want == ForHeadroom
		if got != want || (n > 0) != starts || got.Explain() == "" {
			t.Errorf("%d starts because of %q, want %q", n, got, want)
		}
	}
}

func TestOnlyAStandingQueueLowersTheSlots(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		sample Sample
		slots  int
	}{
		{"is starting", Sample{Queued: 500, Oldest: 500 * ms}, 1000},
		{"is slow to start", Sample{Queued: 500, Oldest: time.Second}, 1},
		{"has just started", Sample{Ready: 1, Warm: 100 * ms, Running: 100, Queued: 500, Oldest: 500 * ms}, 1000},
		{"is warming up", Sample{Ready: 1, WarmingUp: true, Warm: time.Second, Running: 100, Queued: 500, Oldest: 500 * ms}, 1000},
		{"nearly keeps up as it warms up", Sample{Ready: 1, WarmingUp: true, Warm: 4 * time.Second, Running: 1800, Queued: 900, Call: 2 * time.Second, Oldest: 3 * time.Second}, 1000},
		{"is far behind as it warms up", Sample{Ready: 1, WarmingUp: true, Warm: 3 * time.Second, Running: 30, Queued: 900, Call: 100 * ms, Oldest: time.Second}, 30},
		{"has fallen behind", Sample{Ready: 1, Warm: time.Minute, Running: 100, Queued: 500, Oldest: 500 * ms}, 100},
	} {
		c.sample.Concurrency = 1000
		if slots := c.sample.Slots(); slots != c.slots {
			t.Errorf("an instance that %s offers %d slots", c.name, slots)
		}
	}
}

// Without this, a spike on 64 CPUs is late for ten seconds, because headroom is an average.
func TestSpikeSpreadsBeforeTheAveragesShowIt(t *testing.T) {
	t.Parallel()
	if got := (Sample{Concurrency: 1000, headroom: 2, computing: 40}).Spread(); got != 40 {
		t.Errorf("40 computing calls share %d instances", got)
	}
}
