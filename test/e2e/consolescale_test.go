package e2e

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// busyConsole is the console of a node with a backlog.
type busyConsole struct {
	*visitor
	// halfway is when the node had accepted half of the waiting calls. It replaces HALFWAY in a path.
	halfway time.Time
}

// newBusyConsole returns the console of a new node with the given numbers of functions, waiting calls and dead letters.
func newBusyConsole(b *testing.B, functions, waiting, dead int) *busyConsole {
	c := newCluster(b, 1)
	for function, trigger := range map[string]wire.TriggerSpec{"waits": {Paused: true}, "fails": {Attempts: 1, MaxConcurrency: 64, Adaptive: new(false)}} {
		c.deploy(function, wire.FunctionSpec{})
		trigger.Function, trigger.Async = function, true
		if _, err := c.client().CreateTrigger(b.Context(), "default", function, trigger); err != nil {
			b.Fatal(err)
		}
	}
	cl, ctx := c.client(), c.t.Context()
	model, err := cl.Function(ctx, "default", "waits")
	if err != nil {
		c.t.Fatal(err)
	}
	var work errgroup.Group
	var halfway time.Time
	work.SetLimit(8)
	for i := 2; i < functions; i++ {
		work.Go(func() error {
			_, err := cl.Deploy(ctx, "default", fmt.Sprint("idle-", i), wire.DeployRequest{FunctionSpec: wire.FunctionSpec{Artifacts: model.Current.Spec.Artifacts}, NoCheck: true})
			return err
		})
	}
	for function, count := range map[string]int{"waits": waiting, "fails": dead} {
		for from := 0; from < count; from += 250 {
			if function == "waits" && from <= count/2 {
				halfway = time.Now()
			}
			work.Go(func() error {
				in := wire.Submissions{Key: fmt.Sprint(function, from)}
				for i := from; i < min(from+250, count); i++ {
					in.Calls = append(in.Calls, wire.Submission{
						ID: fmt.Sprintf("%s-%07d", function, i), Body: []byte("no order"), CallOptions: wire.CallOptions{Group: fmt.Sprint("customer-", i%5)},
					})
				}
				_, err := cl.SubmitInvocations(ctx, "default", function, in)
				return err
			})
		}
	}
	if err := work.Wait(); err != nil {
		c.t.Fatal(err)
	}
	testenv.Within(c.t, 30*time.Minute, "the calls have failed", func() error {
		backlog, err := cl.Backlog(ctx, "default")
		if err == nil && !slices.ContainsFunc(backlog.Queues, func(q wire.QueueStatus) bool { return q.Dead == uint64(dead) }) {
			return fmt.Errorf("the queues are %+v", backlog.Queues)
		}
		return err
	})
	admin, _ := c.visit(b, c.token)
	return &busyConsole{admin, halfway}
}

// timePage loads a page until it is complete. It returns the time until then, and that of the slowest load.
func (v *busyConsole) timePage(path string) (complete, slowest time.Duration) {
	path = strings.Replace(path, "HALFWAY", v.halfway.UTC().Format(time.RFC3339Nano), 1)
	start := time.Now()
	await(v.t, 10*time.Minute, path+" is complete", func() error {
		asked := time.Now()
		body := v.expect("GET", path, "", 200, "")
		slowest = max(slowest, time.Since(asked))
		if strings.Contains(body, "Counting") || strings.Contains(body, "This part is missing") {
			return fmt.Errorf("it shows %s", body)
		}
		return nil
	})
	return time.Since(start), slowest
}

// BenchmarkConsolePages prints each page's time with a handful of functions and calls, and with very many. Run it with -benchtime 1x.
// The two nodes take turns, so that other work on the machine affects both alike, and the best of 30 loads counts.
func BenchmarkConsolePages(b *testing.B) {
	small, large := newBusyConsole(b, 5, 5, 5), newBusyConsole(b, 300, 1_000_000, 100_000)
	pages := []string{
		"", "functions", "functions/default/fails", "calls?app=default&status=waiting", "calls?app=default&status=failed", "calls?app=default&status=succeeded",
		"calls?app=default&status=waiting&group=customer-1", "calls?app=default&status=failed&since=2020-01-01T00:00", "calls?app=default&status=waiting&since=HALFWAY",
		"calls/default?id=waits-0000003", "groups?app=default",
		"queues", "queues/default/async/waits?status=waiting", "queues/default/async/fails?status=failed", "actions/retry?app=default",
		"releases", "tables", "buckets", "domains", "secrets", "nodes", "activity", "usage",
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "page\thandful\tmany\tratio\tfirst complete\tslowest load until then")
	worst := 0.0
	for _, path := range pages {
		few, _ := small.timePage(path)
		first, slowest := large.timePage(path)
		many := first
		for range 30 {
			ofFew, _ := small.timePage(path)
			ofMany, _ := large.timePage(path)
			few, many = min(few, ofFew), min(many, ofMany)
		}
		ratio := many.Seconds() / few.Seconds()
		worst = max(worst, ratio)
		fmt.Fprintf(table, "/%s\t%v\t%v\t%.1f\t%v\t%v\n", path, few.Round(10*time.Microsecond), many.Round(10*time.Microsecond), ratio,
			first.Round(time.Millisecond), slowest.Round(time.Millisecond))
	}
	_ = table.Flush()
	b.ReportMetric(worst, "worst-ratio")
}

// The node runs in this process, because only there can a test move its clock.
func TestConsoleDividesUsageAtTheEndOfAMonth(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	n, cl := c.Nodes[0], c.Client()
	defer cl.Close()
	nodetest.Deploy(t, cl, "shop/billed", functionBin, wire.FunctionSpec{})
	now := time.Now().UTC()
	end := time.Date(now.Year(), now.Month()+1, 1, 0, 0, 0, 0, time.UTC)
	if end.Sub(now) < time.Hour {
		end = end.AddDate(0, 1, 0)
	}
	for i, at := range []time.Time{end.Add(-30 * time.Minute), end.Add(time.Minute)} {
		n.Clock.Skew(time.Until(at))
		testenv.Until(t, "the cluster's time has moved", func() bool { return n.Cluster().Clock().Now().Sub(at).Abs() < 10*time.Minute })
		for range 3 - i {
			_, err := cl.Invoke(t.Context(), &client.Call{App: "shop", Function: "billed", Body: []byte(`{"op":"note"}`)})
			check(t, err)
		}
	}
	jar, _ := cookiejar.New(nil)
	origin, link, _ := strings.Cut(n.ConsoleLink(c.Token), "/console/")
	v := &visitor{t, &http.Client{Jar: jar, Transport: &http.Transport{}}, origin}
	defer v.client.CloseIdleConnections()
	v.expect("GET", link, "", 200, "Sign out")
	earlier := end.AddDate(0, -1, 0)
	if body := v.expect("GET", "usage", "", 200, "2 calls in "+end.Format("January 2006")); !strings.Contains(body, "?month="+earlier.Format("2006-01")) {
		t.Errorf("the page does not lead to the month before:\n%s", body)
	}
	v.expect("GET", "usage?month="+earlier.Format("2006-01"), "", 200, "3 calls in "+earlier.Format("January 2006"))
}
