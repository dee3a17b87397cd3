package scale

import (
	"testing"
	"time"
)

func TestHeadroom(t *testing.T) {
	t.Parallel()
	eventLoop := Instance{Running: 2, Lag: ms, Runnable: 1}
	for _, c := range []struct {
		name             string
		seen             Instance
		gap              time.Duration
		cpu, heavy, wait time.Duration
		cpus             float64
		want             int
	}{
		{name: "rendering", seen: eventLoop, gap: 25 * ms, cpu: 20 * ms, cpus: 2, want: 2},
		{name: "rendering on a large node", seen: eventLoop, gap: 5 * ms, cpu: 20 * ms, cpus: 64, want: 6},
		{name: "rendering on one CPU", seen: eventLoop, gap: 25 * ms, cpu: 20 * ms, cpus: 1},
		{name: "a trickle", seen: eventLoop, gap: time.Second, cpu: 20 * ms, cpus: 2},
		{name: "calls that wait", seen: eventLoop, gap: 2 * ms, cpu: ms / 2, wait: 100 * ms, cpus: 8},
		{name: "calls that wait, with pauses for garbage", seen: eventLoop, gap: 2 * ms, cpu: ms / 4, heavy: 40 * ms, wait: 10 * ms, cpus: 8},
		{name: "a few long calls", seen: eventLoop, gap: 16 * ms, cpu: 2 * ms, heavy: 300 * ms, cpus: 2, want: 3},
		{name: "threads", seen: Instance{Running: 2, Lag: ms, Runnable: 2}, gap: 25 * ms, cpu: 20 * ms, cpus: 2},
	} {
		var h Headroom
		now := time.Unix(0, 0)
		h.Observe(now, c.seen)
		for i := range int(30 * time.Second / c.gap) {
			cpu := c.cpu
			if i%50 == 0 {
				cpu = max(cpu, c.heavy)
			}
			now = now.Add(c.gap)
			h.Finished(now, cpu, cpu+c.wait)
		}
		if got := h.Instances(now, c.cpus); got != c.want {
			t.Errorf("%s: %d instances, want %d", c.name, got, c.want)
		}
		if got := h.Instances(now.Add(25*time.Second), c.cpus); got != 0 {
			t.Errorf("%s: %d instances after the calls have ended", c.name, got)
		}
	}
}
