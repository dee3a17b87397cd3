package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Rule names a delivery guarantee.
type Rule string

const (
	// Lost means that an accepted event was neither processed nor dead-lettered for a
	// subscriber.
	Lost Rule = "lost"
	// Invented means that a delivered event was never published or went to the wrong
	// subscriber.
	Invented Rule = "invented"
	// Reordered means that an event arrived or finished before an older one with the
	// same key.
	Reordered Rule = "reordered"
	// Overlapped means that two calls with the same key ran at the same time.
	Overlapped Rule = "overlapped"
	// Unfenced means that a call had a lower fencing token than an earlier one with the same key.
	Unfenced Rule = "unfenced"
	// Doubled means that a scheduled run produced two messages.
	Doubled Rule = "doubled"
	// Stalled means that a scheduled run was more than a minute late, counting only the
	// seconds in which the cluster accepted events.
	Stalled Rule = "stalled"
	// HeldTwice means that a lock was acquired before its previous holder's time was up.
	HeldTwice Rule = "held twice"
)

// Problem is a violation of a rule.
type Problem struct {
	Rule Rule
	Text string
	// Events lists the IDs of the events involved. See [History.Story].
	Events []string
}

func (p Problem) String() string { return string(p.Rule) + ": " + p.Text }

// Check returns every violation.
func (h *History) Check() []Problem {
	c := checker{History: h, sent: map[string]*Sent{}, first: map[place]int{}, done: map[place]int{}, dead: map[place]bool{}}
	for i := range h.Sent {
		c.sent[h.Sent[i].ID] = &h.Sent[i]
	}
	for _, l := range h.Dead {
		c.dead[place{l.Subscriber, l.ID}] = true
	}
	c.arrivals()
	c.lost()
	c.order()
	c.overlaps()
	c.stalls()
	c.locks()
	return c.found
}

// Missing counts the accepted events that are still outstanding and names one of them.
func (h *History) Missing() (n int, example string) {
	for _, p := range h.Check() {
		if p.Rule == Lost {
			n++
			example = p.Text
		}
	}
	return n, example
}

type checker struct {
	*History
	sent map[string]*Sent
	// first and done are the indexes in Arrivals of an event's first delivery and first
	// success.
	first, done map[place]int
	dead        map[place]bool
	found       []Problem
}

func (c *checker) report(rule Rule, text string, events ...string) {
	c.found = append(c.found, Problem{Rule: rule, Text: text, Events: events})
}

// arrivals checks each delivery in isolation.
func (c *checker) arrivals() {
	message := map[place]string{}
	for i := range c.Arrivals {
		a := &c.Arrivals[i]
		at := place{a.Subscriber, a.ID}
		sent := c.sent[a.ID]
		if _, known := c.first[at]; !known {
			c.first[at] = i
			message[at] = a.Message
			switch {
			case sent == nil:
				c.report(Invented, fmt.Sprintf("%s got %s, which was never published", a.Subscriber, a.ID), a.ID)
			case !slices.Contains(sent.Subscribers, a.Subscriber):
				c.report(Invented, fmt.Sprintf("%s got %s, which is not for it", a.Subscriber, a.ID), a.ID)
			}
		}
		if sent != nil && sent.Once && message[at] != a.Message {
			c.report(Doubled, fmt.Sprintf("%s got %s as the messages %s and %s", a.Subscriber, a.ID, message[at], a.Message), a.ID)
		}
		if _, known := c.done[at]; !known && a.Done {
			c.done[at] = i
		}
	}
}

func (c *checker) lost() {
	for i := range c.Sent {
		s := &c.Sent[i]
		for _, subscriber := range s.Subscribers {
			at := place{subscriber, s.ID}
			if _, done := c.done[at]; s.Accepted && !done && !c.dead[at] {
				c.report(Lost, fmt.Sprintf("%s of %s was neither processed nor dead-lettered by %s", s.ID, s.Source, subscriber), s.ID)
			}
		}
	}
}

// line identifies a key at one subscriber.
type line struct{ source, key, subscriber string }

// order compares each accepted event with the previous accepted event for its key.
// Events with an unknown outcome may arrive at any time, because their requests may
// still be in transit.
func (c *checker) order() {
	for _, order := range []struct {
		what  string
		index map[place]int
	}{{"came to", c.first}, {"was done by", c.done}} {
		before := map[line]*Sent{}
		for i := range c.Sent {
			s := &c.Sent[i]
			if s.Key == "" || !s.Accepted {
				continue
			}
			for _, subscriber := range s.Subscribers {
				at, known := order.index[place{subscriber, s.ID}]
				if !known {
					continue
				}
				l := line{s.Source, s.Key, subscriber}
				if older := before[l]; older != nil && at < order.index[place{subscriber, older.ID}] {
					c.report(Reordered, fmt.Sprintf("%s %s %s before %s of the same key", s.ID, order.what, subscriber, older.ID), older.ID, s.ID)
				}
				before[l] = s
			}
		}
	}
}

// overlaps compares each call with the latest earlier one for its key. It exempts the calls of a
// frozen daemon, which cannot stop them.
func (c *checker) overlaps() {
	latest := map[line]Arrival{}
	for _, a := range slices.SortedStableFunc(slices.Values(c.Arrivals), func(a, b Arrival) int { return a.Began.Compare(b.Began) }) {
		s := c.sent[a.ID]
		if s == nil || s.Key == "" || !a.Ended.After(a.Began) || slices.ContainsFunc(c.Freezes, a.during) {
			continue
		}
		l := line{s.Source, s.Key, a.Subscriber}
		switch before := latest[l]; {
		case before.Call == a.Call:
		case before.Ended.After(a.Began):
			c.report(Overlapped, fmt.Sprintf("%s ran %s on %s while %s of the same key ran on %s", a.Subscriber, a.ID, a.Node, before.ID, before.Node), before.ID, a.ID)
		case a.Fence == 0 || a.Fence < before.Fence:
			c.report(Unfenced, fmt.Sprintf("%s got %s with the token %d after %s with %d", a.Subscriber, a.ID, a.Fence, before.ID, before.Fence), before.ID, a.ID)
		}
		if a.Ended.After(latest[l].Ended) {
			latest[l] = a
		}
	}
}

// thaw is how long a daemon may need after a freeze to notice that its leases have expired.
const thaw = 3 * time.Second

func (a *Arrival) during(f Freeze) bool {
	return a.Node == f.Node && a.Ended.After(f.Began) && a.Began.Before(f.Ended.Add(thaw))
}

func (c *checker) stalls() {
	available := map[int64]bool{} // by Unix second
	for i := range c.Sent {
		if s := &c.Sent[i]; s.Accepted && s.Key != "" { // only the broker orders by key
			available[s.Ended.Unix()] = true
		}
	}
	for at, i := range c.first {
		run := c.sent[at.id]
		if run == nil || !run.Once {
			continue
		}
		late := 0
		for second := run.Began.Unix(); second < c.Arrivals[i].Began.Unix(); second++ {
			if available[second] {
				late++
			}
		}
		if late > 60 {
			c.report(Stalled, fmt.Sprintf("%s was %d s late", run.ID, late), run.ID)
		}
	}
}

func (c *checker) locks() {
	holder := map[string]Lock{}
	for _, l := range slices.SortedFunc(slices.Values(c.Locks), func(a, b Lock) int { return cmp.Compare(a.Revision, b.Revision) }) {
		// The cluster counts in whole milliseconds.
		if h, ok := holder[l.Name]; ok && l.Ended.Sub(h.Began) < h.TTL-time.Millisecond {
			c.report(HeldTwice, fmt.Sprintf("%s was acquired after %s and again before %s", l.Name, stamp(h.Began), stamp(l.Ended)))
		}
		holder[l.Name] = l
	}
}
