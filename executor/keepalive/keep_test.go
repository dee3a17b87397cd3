package keepalive

import (
	"slices"
	"testing"
	"time"
)

func TestKeep(t *testing.T) {
	t.Parallel()
	sized := func(memory int64, priority float64) Idle {
		return Idle{Start: time.Second, Memory: memory, Priority: priority}
	}
	for _, c := range []struct {
		name string
		idle []Idle
		want []bool
	}{
		{"slow to start", []Idle{{Start: 50 * time.Millisecond}}, []bool{true}},
		{"quick to start", []Idle{{Start: 49 * time.Millisecond}}, []bool{false}},
		{"runs a timer", []Idle{{Start: time.Second, CPU: 0.002}}, []bool{true}},
		{"computes", []Idle{{Start: time.Second, CPU: 0.05}}, []bool{false}},
		{"holds a connection", []Idle{{Start: time.Second, Connections: 1}}, []bool{false}},
		{"a quarter of the memory", []Idle{sized(200, 1), sized(50, 2)}, []bool{true, true}},
		{"the lowest priority goes", []Idle{sized(100, 2), sized(100, 1), sized(100, 3)}, []bool{true, false, true}},
		{"one that is too large displaces none", []Idle{sized(251, 9), sized(100, 1)}, []bool{false, true}},
		{"one that goes takes no room", []Idle{{Memory: 250, Priority: 9}, sized(250, 1)}, []bool{false, true}},
	} {
		if got := Keep(c.idle, 1000); !slices.Equal(got, c.want) {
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
