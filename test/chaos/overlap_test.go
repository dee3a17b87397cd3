package chaos

import (
	"encoding/json"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/covey-dev/covey/test/chaos/history"
)

const (
	// stallWindow is how long before a fault the calls begin that last until it is over.
	stallWindow = 200 * time.Millisecond
	// probeEvery is how often the collector checks that a slow handler is still alive.
	probeEvery = 25 * time.Millisecond
)

// watch adapts the faults to the check for overlapping calls. Handlers span the faults that
// cause redeliveries, and freezes are recorded.
func (c *collector) watch(all []fault) []fault {
	for i, f := range all {
		switch f.name {
		case "cut", "mute", "kill":
			all[i].begin = func(s *nemesis) (func(), string) { return c.spanned(s, f) }
		case "pause":
			all[i].begin = func(s *nemesis) (func(), string) { return c.frozen(s, f) }
		}
	}
	return all
}

// spanned begins a fault during calls that do not return until it is undone.
func (c *collector) spanned(s *nemesis, f fault) (func(), string) {
	over := make(chan struct{})
	c.set(func() { c.stall = over })
	wait(c.t.Context(), stallWindow)
	c.set(func() { c.stall = nil })
	undo, what := f.begin(s)
	if undo == nil {
		close(over)
		return nil, ""
	}
	return func() { undo(); close(over) }, what
}

// frozen begins a fault that suspends the daemon that it names.
func (c *collector) frozen(s *nemesis, f fault) (func(), string) {
	freeze := history.Freeze{Began: time.Now()}
	undo, name := f.begin(s)
	if undo == nil {
		return nil, ""
	}
	for _, m := range s.cluster.nodes {
		var identity struct{ ID string }
		if text, err := os.ReadFile(filepath.Join(m.dir, "node.json")); m.name == name && err == nil && json.Unmarshal(text, &identity) == nil {
			freeze.Node = identity.ID
		}
	}
	return func() {
		undo()
		freeze.Ended = time.Now()
		c.set(func() { c.freezes = append(c.freezes, freeze) })
	}, name
}

func (c *collector) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *collector) frozenTimes() (all []history.Freeze) {
	c.set(func() { all = slices.Clone(c.freezes) })
	return all
}

// delay makes some calls slow, and returns the last time at which it saw the handler alive, if
// any. A busy machine can only make that earlier, so it cannot invent an overlap.
func (c *collector) delay(conn net.Conn) (alive time.Time) {
	var stall chan struct{}
	var slept <-chan time.Time
	if c.set(func() { stall = c.stall }); stall == nil {
		if rand.IntN(slow) != 0 {
			return alive
		}
		slept = time.After(rand.N(slowest))
	}
	for {
		now := time.Now()
		if _, err := conn.Write([]byte(" ")); err != nil { // the handler's JSON decoder skips it
			return alive
		}
		alive = now
		select {
		case <-time.After(probeEvery):
		case <-stall:
			return alive
		case <-slept:
			return alive
		}
	}
}
