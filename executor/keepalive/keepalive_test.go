package keepalive

import (
	"testing"
	"time"
)

func TestPriorityWeighsFrequencyCostAndSize(t *testing.T) {
	t.Parallel()
	base := Priority(5, 10, 100*time.Millisecond, 128<<20)
	cases := []struct {
		name   string
		value  float64
		higher bool
	}{
		{"called more often", Priority(5, 11, 100*time.Millisecond, 128<<20), true},
		{"dearer to start", Priority(5, 10, 200*time.Millisecond, 128<<20), true},
		{"larger", Priority(5, 10, 100*time.Millisecond, 256<<20), false},
		{"used longer ago", Priority(4, 10, 100*time.Millisecond, 128<<20), false},
		{"of unknown cost", Priority(5, 10, 0, 128<<20), false},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if (c.value > base) != c.higher {
				t.Errorf("priority %v against %v", c.value, base)
			}
		})
	}
}

func TestClockNeverMovesBack(t *testing.T) {
	t.Parallel()
	var c Clock
	c.Evicted(3)
	c.Evicted(2)
	if c != 3 {
		t.Errorf("clock is %v, want 3", c)
	}
}
