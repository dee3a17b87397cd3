package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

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

func TestIntegrationLargeCallsFillALinkAndFailNothing(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 3)
	s1 := l.Servers(3, lab.Link{Up: 100}, nil)[0]
	s1.Covey("node", "update", "s2", "--node-label", "role=scans")
	l.Program("task", "wc -c", "nodeSelector: {role: scans}\ntimeout: 5m\n")
	var callers sync.WaitGroup
	call := func(size, times int) {
		callers.Go(func() {
			for range times {
				status, text := s1.Request(http.MethodPost, "/v1/functions/task/invocations", bytes.NewReader(make([]byte, size)))
				if status != http.StatusOK || strings.TrimSpace(text) != fmt.Sprint(size) {
					t.Errorf("a call with %d bytes: %d %s", size, status, text)
				}
			}
		})
	}
	for range 24 {
		call(4*mib, 3)
	}
	call(1, 200)
	testenv.Until(t, "the status names the full link", func() bool { return strings.Contains(s1.Covey("status"), "link from s1 to s2 is full") })
	callers.Wait()
	if n := l.Count("covey_link_broken_total"); n > 0 {
		t.Errorf("%v links broke", n)
	}
}

func TestIntegrationMapSpreadsOverTheServers(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 6)
	link := lab.Link{Up: 100}
	laptop := l.Host("laptop", link, nil)
	servers := l.Servers(3, link, nil)
	l.Rented(3, link, nil)
	l.Program("task", "cat; echo", lab.OnRented)
	const count, size = 30, 4 * mib
	_, traffic := mapOnce(t, l, laptop, count, l.RandomFiles(count, size), "--out-dir", t.TempDir())
	// Each input and each result goes to a second server, and to its reader. Relaying a third of the results would make it 4.55 with headers.
	if sent := float64(traffic[servers[0]].Up+traffic[servers[1]].Up+traffic[servers[2]].Up) / (count * size); sent > 4.45 {
		t.Errorf("the servers sent %.2f times the inputs", sent)
	}
	for h, bytes := range traffic {
		limit := 2.0
		if h == laptop {
			limit = 1.2
		}
		if carried := float64(max(bytes.Up, bytes.Down)) / (count * size); carried > limit {
			t.Errorf("the link of %s carried %.2f times the inputs", h.Name, carried)
		}
	}
}

func TestIntegrationSlowUplinkCarriesEachResultOnce(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 5)
	servers := l.Servers(3, lab.LAN, nil)
	modem := l.Host("modem", lab.Link{Up: 10, Down: 100, RoundTrip: 30 * time.Millisecond, Queue: 200 * time.Millisecond}, nil)
	l.Rented(2, lab.LAN, modem)
	l.Program("task", "sleep 1; cat; echo", lab.OnRented)
	const count, size = 14, 4 * mib
	l.FillBucket(l.RandomFiles(count, size), "in/")
	_, traffic := mapOnce(t, l, servers[0], count, "data:in/", "--out-dir", "data:out/")
	if crossed := float64(max(traffic[modem].Up, traffic[modem].Down)) / (count * size); crossed > 1.3 {
		t.Errorf("an input or a result crossed the line %.2f times", crossed)
	}
}

// These inputs and results travel in their messages, so that one lease or commit takes many seconds.
func TestIntegrationSlowLineLosesNoLeaseOfSmallInputs(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 6)
	office := l.Host("office", lab.Link{Up: 2, RoundTrip: 30 * time.Millisecond}, nil)
	servers := l.Servers(3, lab.LAN, office)
	l.Rented(3, lab.LAN, nil)
	l.Program("task", "head -c 25000; cat >/dev/null", lab.OnRented)
	const count, size = 200, 50_000
	_, traffic := mapOnce(t, l, servers[0], count, l.RandomFiles(count, size), "--out-dir", t.TempDir())
	if crossed := float64(traffic[office].Up) / (count * size); crossed > 1.6 {
		t.Errorf("each input crossed the line %.2f times", crossed)
	}
}

func TestIntegrationCodeCrossesALineOnce(t *testing.T) {
	testenv.Slow(t)
	l := newLab(t, 7)
	office := l.Host("office", line, nil)
	l.Servers(3, lab.LAN, office)
	const parts, size = 3, 10 * mib
	l.Program("task", "sleep 0.5; echo 1", lab.OnRented+"maxInstances: 8\n", l.RandomFiles(parts, size))
	_, traffic := l.Measure(func() { l.MapUntilAllRun("task", l.Rented(4, lab.LAN, nil)) })
	if crossed := float64(traffic[office].Up) / (parts * size); crossed > 2 {
		t.Errorf("the code crossed the line %.2f times", crossed)
	}
}

func TestIntegrationMapOnFullLinksOutlivesAnyNode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for victim, name := range []string{"the first server", "another server", "the third server", "a rented node"} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, 5)
			link := lab.Link{Up: 100}
			laptop := l.Host("laptop", link, nil)
			l.Servers(3, link, nil)
			l.Rented(2, link, nil)
			l.Program("task", "cat", lab.OnRented)
			const count = 16
			in, out := l.RandomFiles(count, 4*mib), t.TempDir()
			var mapping errgroup.Group
			mapping.Go(func() error { _, err := laptop.Map("task", in, "--out-dir", out); return err })
			testenv.Within(t, 2*time.Minute, "the map is under way", func() error {
				if puts := l.Count("covey_blob_puts_total"); puts < float64(6+3*victim) {
					return fmt.Errorf("%v writes", puts)
				}
				return nil
			})
			l.Nodes[victim].Kill()
			check(t, mapping.Wait())
			laptop.Shell(`cat %s/0* | sha256sum >%[2]s/sum; cat %[2]s/0* | sha256sum | cmp - %[2]s/sum`, in, out)
		})
	}
}

func TestIntegrationJobKeepsItsLeaseBehindAFullLine(t *testing.T) {
	testenv.Slow(t)
	jobBehindAFullLine(t, time.Minute)
}

func TestSoakJobKeepsItsLeaseForTenMinutesBehindAFullLine(t *testing.T) {
	testenv.Slow(t)
	jobBehindAFullLine(t, 10*time.Minute)
}

// jobBehindAFullLine runs a job whose input and result each fill a line for half of that time, while a map fills the other direction.
func jobBehindAFullLine(t *testing.T, length time.Duration) {
	l := newLab(t, 4)
	servers := l.Servers(3, lab.LAN, nil)
	modem := l.Host("modem", lab.Link{Up: 10, RoundTrip: 30 * time.Millisecond, Queue: 200 * time.Millisecond}, nil)
	l.Rented(1, lab.LAN, modem)
	size := int64(length/2/lab.OnWire(mib, 10)) * mib
	// A result that repeats its input would not travel, because the servers have its pieces.
	l.Program("task", fmt.Sprintf("cat >/dev/null; head -c %d /dev/urandom", size), lab.OnRented+"job: true\ntimeout: 1h\n")
	l.Program("other", fmt.Sprintf("head -c %d /dev/urandom", size/4), lab.OnRented+"job: true\ntimeout: 1h\n")
	l.FillBucket(l.RandomFiles(1, size), "in/")
	var other errgroup.Group
	small := l.RandomFiles(3, 1)
	other.Go(func() error { _, err := servers[1].Map("other", small, "--out-dir", t.TempDir()); return err })
	_, traffic := mapOnce(t, l, servers[0], 1, "data:in/", "--out-dir", "data:out/")
	check(t, other.Wait())
	if crossed := float64(traffic[modem].Down) / float64(size); crossed > 1.3 {
		t.Errorf("the input crossed the line %.2f times", crossed)
	}
}
