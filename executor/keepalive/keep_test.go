package keepalive

import (
	"slices"
	"testing"
	"time"
)

func TestTTL(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		change func(*Idle)
		want   time.Duration
	}{
		{"slow to start", func(*Idle) {}, LongTTL},
		{"the last of its version", func(in *Idle) { in.Last = true }, LongTTL},
		{"runs a timer", func(in *Idle) { in.CPU = time.Second }, LongTTL},
		{"quick to start", func(in *Idle) { in.Start = 49 * time.Millisecond }, time.Minute},
		{"computes", func(in *Idle) { in.CPU = 7 * time.Second }, time.Minute},
		{"holds a connection", func(in *Idle) { in.Connections = 1 }, time.Minute},
		{"the last that holds a connection", func(in *Idle) { in.Connections, in.Last = 1, true }, 10 * time.Minute},
		{"no alias leads to it", func(in *Idle) { in.Live = false }, time.Minute},
		{"explicit", func(in *Idle) { in.TTL = time.Hour }, time.Hour},
		{"explicit, with a connection", func(in *Idle) { in.TTL, in.Connections = time.Hour, 1 }, time.Hour},
		{"replaced", func(in *Idle) { in.TTL, in.Replaced = time.Hour, true }, 2 * time.Second},
	} {
		in := Idle{Start: 50 * time.Millisecond, Live: true}
		c.change(&in)
		if got := TTL(in); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestPrewarm(t *testing.T) {
	t.Parallel()
	lack := func(ready, starting int, calls uint64) Lack {
		return Lack{Want: 20, Ready: ready, Starting: starting, Memory: 100, CallsPerHour: calls}
	}
	empty := Room{Starts: 2, Free: 1000, Memory: 1000}
	for _, c := range []struct {
		name  string
		lacks []Lack
		room  Room
		want  []int
	}{
		{"the most used first", []Lack{lack(0, 0, 1), lack(0, 0, 100), lack(0, 0, 10)}, empty, []int{1, 2}},
		{"a first instance before an eleventh", []Lack{lack(10, 0, 100), lack(0, 0, 20)}, empty, []int{1, 0}},
		{"a takeover before all", []Lack{lack(0, 0, 1e9), {Want: 1, Urgent: true}}, empty, []int{1, 0}},
		{"the first starts alone", []Lack{lack(0, 1, 1)}, empty, nil},
		{"enough are starting", []Lack{lack(19, 1, 1)}, empty, nil},
		{"no CPU is idle", []Lack{lack(0, 0, 1)}, Room{Free: 1000, Memory: 1000}, nil},
		{"a quarter stays free", []Lack{lack(0, 0, 2), lack(0, 0, 1)}, Room{Starts: 2, Free: 300, Memory: 1000}, []int{0}},
		{"a large one does not fit", []Lack{{Want: 1, Memory: 1001, CallsPerHour: 9}, lack(0, 0, 1)}, empty, []int{1}},
	} {
		if got := Prewarm(c.lacks, c.room); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestDemotedInstancesGoFirstAndInOrder(t *testing.T) {
	t.Parallel()
	if low, high := Demote(0), Demote(1e9); low >= high || high >= Priority(0, 0, 0, 1<<30) {
		t.Errorf("the priorities are %v and %v", low, high)
	}
}
