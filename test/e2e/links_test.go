package e2e

import (
	"cmp"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/lab"
	"github.com/covey-dev/covey/test/testenv"
)

// line joins an office to rented machines.
var line = lab.Link{Up: 100, RoundTrip: 30 * time.Millisecond}

const mib = 1 << 20

// newLab returns a network for a test that will start so many nodes.
func newLab(t *testing.T, nodes int) *lab.Lab {
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "tc")
	testenv.Nodes(t, nodes)
	l := lab.New(t, coveyBin)
	t.Cleanup(func() {
		for _, h := range l.Nodes {
			if log := h.Log(); t.Failed() {
				t.Logf("end of the log of %s:\n%s", h.Name, log[max(len(log)-6000, 0):])
			}
		}
	})
	return l
}

// mapOnce runs a map of the function "task", and checks that no input has failed or run twice, and that no link has broken.
func mapOnce(t *testing.T, l *lab.Lab, from *lab.Host, inputs int, args ...string) (rows []lab.Row, traffic map[*lab.Host]lab.Traffic) {
	t.Helper()
	trouble := func() float64 {
		return l.Count("covey_events_retries_total") + l.Count("covey_link_broken_total") + l.Count("covey_dispatch_lost_total")
	}
	before := trouble()
	var err error
	took, traffic := l.Measure(func() { rows, err = from.Map("task", args...) })
	t.Logf("the map took %v", took)
	if err != nil || len(rows) != inputs {
		t.Fatalf("%d rows for %d inputs: %v", len(rows), inputs, err)
	}
	if n := trouble() - before; n > 0 {
		t.Errorf("%v retries, broken links or lost leases", n)
	}
	return rows, traffic
}

func TestIntegrationFullLineCarriesEachInputOnce(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 6)
	office := l.Host("office", line, nil)
	servers := l.Servers(3, lab.LAN, office)
	l.Rented(3, lab.LAN, nil)
	l.Program("task", "cat >/dev/null; sleep 1; echo 1", lab.OnRented)
	const count, size = 60, 4 * mib
	l.FillBucket(l.RandomFiles(count, size), "in/")
	_, traffic := mapOnce(t, l, servers[0], count, "data:in/")
	if crossed := float64(traffic[office].Up) / (count * size); crossed > 1.25 {
		t.Errorf("each input crossed the line %.2f times", crossed)
	}
}

func TestIntegrationInputThatEveryNodeHasDoesNotTravel(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 3)
	servers := l.Servers(3, lab.Link{Up: 100}, nil)
	l.Program("task", "cat >/dev/null; sleep 1; echo 1", "")
	const count, size = 40, 4 * mib
	l.FillBucket(l.RandomFiles(count, size), "in/")
	_, traffic := mapOnce(t, l, servers[0], count, "data:in/")
	if sent := traffic[servers[0]].Up + traffic[servers[1]].Up + traffic[servers[2]].Up; sent > count*size/7 {
		t.Errorf("the servers sent %d MiB", sent/mib)
	}
}

// The calls take much longer than their inputs need, so that the order of events shows the overlap, and no speed does.
func TestIntegrationNextInputArrivesWhileOneRuns(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 4)
	servers := l.Servers(3, lab.LAN, l.Host("office", line, nil))
	l.Rented(1, lab.LAN, nil)
	l.Program("task", `began=$(date +%s); sleep 6; echo "[$began, $(stat -L -c %Y "$COVEY_INPUT")]"`, lab.OnRented+"maxConcurrency: 1\n")
	const count = 4
	l.FillBucket(l.RandomFiles(count, 8*mib), "in/")
	rows, _ := mapOnce(t, l, servers[0], count, "data:in/")
	type call struct{ began, arrived int64 }
	var calls []call
	for _, row := range rows {
		var times [2]int64
		check(t, json.Unmarshal([]byte(cmp.Or(row.Text, string(row.Result))), &times))
		calls = append(calls, call{times[0], times[1]})
	}
	slices.SortFunc(calls, func(a, b call) int { return cmp.Compare(a.began, b.began) })
	for i := 1; i < count; i++ {
		if calls[i].arrived >= calls[i-1].began+6 {
			t.Errorf("input %d arrived only after the call before it had ended: %v", i, calls)
		}
	}
}

func TestIntegrationReadsShunASlowServer(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 5)
	servers := l.Servers(3, lab.Link{Up: 100}, nil)
	l.Rented(2, lab.Link{Up: 100}, nil)
	l.Program("task", "wc -c", lab.OnRented)
	const count, size = 24, 8 * mib
	l.FillBucket(l.RandomFiles(count, size), "in/")
	servers[2].Shape(lab.Link{Up: 10})
	if _, traffic := mapOnce(t, l, servers[0], count, "data:in/"); traffic[servers[2]].Up > count*size/8 {
		t.Errorf("the slow server sent %d MiB of %d", traffic[servers[2]].Up/mib, count*size/mib)
	}
}
