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
		sample sample
		want   int
	}{
		{"a spike waits for the first shared instance", sample{starting: 1, concurrency: 4000, queued: 900, oldest: 900 * ms, cpu: idle}, 0},
		{"a burst meets a blocked instance", sample{ready: 1, concurrency: 64, running: 2, queued: 40, oldest: 10 * ms, cpu: idle}, 1},
		{"the calls have ended", sample{ready: 1, concurrency: 64, headroom: 2, cpu: idle}, 0},
		{"a burst on a full node ends before a start would", sample{ready: 1, concurrency: 1, running: 1, queued: 2, arrivals: 3, call: 50 * ms, evicts: true, cpu: idle}, 0},
		{"a long queue on a full node", sample{ready: 1, concurrency: 1, running: 1, queued: 30, arrivals: 30, call: 50 * ms, evicts: true, cpu: idle}, 2},
		{"a hundred calls a second that wait", sample{ready: 10, concurrency: 1, running: 10, queued: 20, arrivals: 100, call: 100 * ms, cpu: CPU{Share: 16}}, 9},
		{"calls that take as long as usual hold the CPUs", sample{ready: 2, concurrency: 1, running: 2, queued: 1, oldest: period, call: period, stalled: period, cpu: CPU{Share: 2, Busy: 2, Each: 1}}, 0},
		{"one quick event waits", sample{ready: 1, concurrency: 1, running: 1, queued: 1, events: true, call: 2 * ms, cpu: idle}, 1},
		{"a few of many sleeping processes have woken up", sample{ready: 80, concurrency: 1, running: 80, queued: 200, cpu: CPU{Share: 2, Busy: 80, Each: 0.05}}, 2},
	} {
		c.sample.warm, c.sample.start = time.Minute, time.Second
		if got, _ := c.sample.starts(); got != c.want {
			t.Errorf("%s: %d starts, want %d", c.name, got, c.want)
		}
	}
}

func TestStartsSaysWhy(t *testing.T) {
	t.Parallel()
	idle, full := CPU{Share: 2, Busy: 1}, CPU{Share: 2, Busy: 2, Each: 1}
	for want, s := range map[Reason]sample{
		ForMinimum:  {ready: 1, min: 2, cpu: idle},
		ForQueue:    {queued: 1, cpu: idle},
		ForHeadroom: {ready: 1, headroom: 2, crowded: true, cpu: idle},
		Enough:      {ready: 2, headroom: 2, crowded: true, cpu: idle},
		Starting:    {ready: 1, starting: 1, headroom: 2, crowded: true, cpu: idle},
		Ramping:     {ready: 1, ramping: 1, running: 4, queued: 9, cpu: idle},
		ShortWait:   {ready: 1, running: 64, queued: 1, call: ms, start: time.Second, cpu: idle},
		OnePerCPU:   {ready: 2, headroom: 2, crowded: true, limited: true, cpu: idle},
		NoCPU:       {ready: 2, running: 2, queued: 9, cpu: full},
	} {
		s.concurrency = 64
		n, got := s.starts()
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
		sample sample
		slots  int
	}{
		{"is starting", sample{queued: 500, oldest: 500 * ms}, 1000},
		{"is slow to start", sample{queued: 500, oldest: time.Second}, 1},
		{"has just started", sample{ready: 1, warm: 100 * ms, running: 100, queued: 500, oldest: 500 * ms}, 1000},
		{"is warming up", sample{ready: 1, warmingUp: true, warm: time.Second, running: 100, queued: 500, oldest: 500 * ms}, 1000},
		{"nearly keeps up as it warms up", sample{ready: 1, warmingUp: true, warm: 4 * time.Second, running: 1800, queued: 900, call: 2 * time.Second, oldest: 3 * time.Second}, 1000},
		{"is far behind as it warms up", sample{ready: 1, warmingUp: true, warm: 3 * time.Second, running: 30, queued: 900, call: 100 * ms, oldest: time.Second}, 30},
		{"has fallen behind", sample{ready: 1, warm: time.Minute, running: 100, queued: 500, oldest: 500 * ms}, 100},
	} {
		c.sample.concurrency = 1000
		if slots := c.sample.slots(); slots != c.slots {
			t.Errorf("an instance that %s offers %d slots", c.name, slots)
		}
	}
}

// Without this, a spike on 64 CPUs is late for ten seconds, because headroom is an average.
func TestSpikeSpreadsBeforeTheAveragesShowIt(t *testing.T) {
	t.Parallel()
	if got := (sample{concurrency: 1000, headroom: 2, computing: 40}).spread(); got != 40 {
		t.Errorf("40 computing calls share %d instances", got)
	}
}
