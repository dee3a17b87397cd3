package broker

import (
	"testing"
	"time"
)

func TestChoosePrefersAndWaits(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	type change = func(*candidate)
	node := func(name string, d demand, changes ...change) candidate {
		c := candidate{node: name, demand: d, warm: true}
		for _, f := range changes {
			f(&c)
		}
		return c
	}
	cold := func(c *candidate) { c.warm = false }
	hasInput := func(c *candidate) { c.hasInput = true }
	holds := func(n int) change { return func(c *candidate) { c.held = n } }
	ejected := func(probeIn time.Duration) change {
		return func(c *candidate) { c.ejected, c.probeIn = true, probeIn }
	}
	recently := func(c *candidate) { c.granted = time.Unix(1, 0) }
	for _, tc := range []struct {
		name    string
		message applicant
		nodes   []candidate
		want    string
		wait    time.Duration
	}{
		{"no node asks", applicant{}, []candidate{node("a", none)}, "", never},
		{"no node may run it", applicant{}, nil, "", never},
		{"a warm node", applicant{waited: time.Hour}, []candidate{node("a", atOnce, cold), node("b", atOnce, holds(5))}, "b", 0},
		{"waits for a warm node", applicant{waited: 30 * ms}, []candidate{node("a", atOnce, cold), node("b", none)}, "", 70 * ms},
		{"then takes a cold one", applicant{waited: coldWait}, []candidate{node("a", atOnce, cold), node("b", none)}, "a", 0},
		{"all are cold", applicant{}, []candidate{node("a", atOnce, cold), node("b", none, cold)}, "a", 0},
		{"a backlog spreads at once", applicant{backlog: true}, []candidate{node("a", atOnce, cold), node("b", atOnce, holds(1))}, "a", 0},

		{"the node with the input", applicant{inputBytes: 1 << 20, waited: time.Hour}, []candidate{node("a", atOnce), node("b", atOnce, hasInput, holds(1))}, "b", 0},
		{"waits as long as the input takes", applicant{inputBytes: 2_500_000}, []candidate{node("a", atOnce), node("b", none, hasInput)}, "", 200 * ms},
		{"but briefly for a huge one", applicant{inputBytes: 1 << 50}, []candidate{node("a", atOnce), node("b", none, hasInput)}, "", maxInputWait},
		{"then fetches it", applicant{inputBytes: 1 << 50, waited: maxInputWait}, []candidate{node("a", atOnce), node("b", none, hasInput)}, "a", 0},
		{"a small input goes to the warm node", applicant{inputBytes: 100 << 10}, []candidate{node("a", atOnce), node("b", atOnce, cold, hasInput)}, "a", 0},
		{"a large input does not", applicant{inputBytes: 8 << 20}, []candidate{node("a", atOnce), node("b", atOnce, cold, hasInput)}, "b", 0},

		{"a retry goes elsewhere", applicant{failedOn: "a"}, []candidate{node("a", atOnce), node("b", atOnce, cold)}, "b", 0},
		{"and waits for that", applicant{failedOn: "a"}, []candidate{node("a", atOnce), node("b", none)}, "", failedWait},
		{"then returns to its node", applicant{failedOn: "a", waited: failedWait}, []candidate{node("a", atOnce), node("b", none)}, "a", 0},
		{"at once, if there is no other", applicant{failedOn: "a"}, []candidate{node("a", atOnce)}, "a", 0},

		{"a node with room before one that fetches ahead", applicant{}, []candidate{node("a", ahead), node("b", atOnce, cold)}, "", coldWait},
		{"ahead, if none has room", applicant{}, []candidate{node("a", ahead), node("b", none)}, "a", 0},
		{"ahead, rather than where it failed", applicant{failedOn: "b"}, []candidate{node("a", ahead), node("b", atOnce)}, "a", 0},
		{"the node with fewer leases", applicant{}, []candidate{node("a", atOnce, holds(2)), node("b", atOnce, holds(1))}, "b", 0},
		{"equal nodes take turns", applicant{}, []candidate{node("a", atOnce, recently), node("b", atOnce)}, "b", 0},

		{"an ejected node is the last choice", applicant{waited: time.Hour}, []candidate{node("a", atOnce, ejected(0)), node("b", ahead, holds(9))}, "b", 0},
		{"it waits for its probe", applicant{waited: time.Hour}, []candidate{node("a", atOnce, ejected(4*time.Second)), node("b", none, holds(1))}, "", 4 * time.Second},
		{"and gets it", applicant{waited: time.Hour}, []candidate{node("a", atOnce, ejected(0)), node("b", none, holds(1))}, "a", 0},
		{"a retry is no probe", applicant{waited: time.Hour, failedOn: "c"}, []candidate{node("a", atOnce, ejected(0)), node("b", none, holds(1))}, "", never},
		{"an ejected node is better than none", applicant{waited: failedWait, failedOn: "a"}, []candidate{node("a", atOnce, ejected(time.Minute)), node("b", none)}, "a", 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			i, wait := choose(tc.message, tc.nodes)
			got := ""
			if i >= 0 {
				got = tc.nodes[i].node
			}
			if got != tc.want || wait != tc.wait {
				t.Errorf("got node %q and a wait of %v, want %q and %v", got, wait, tc.want, tc.wait)
			}
		})
	}
}
