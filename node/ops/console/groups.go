package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// groupRow is the progress of a group. Its counts include its executions. That of a map counts its inputs instead of its calls.
type groupRow struct {
	wire.SurveyedGroup
	App string
	// Done of All have ended, and Failures of those have failed. All is 0 while a map does not know it.
	Done, All, Failures uint64
	// Retriable is how many of the failed ones have a dead letter, or are executions.
	Retriable uint64
	// Uncounted means that the group has more executions than the counts include.
	Uncounted bool
	// Rate is how many end in a second, or negative until the console has seen the group twice.
	Rate float64
	// Drawn is when it was counted.
	Drawn time.Time
	// State is "running", "finished", "stopped", or "silent" for a map that no longer reports.
	State string
}

func newGroupRow(app string, g wire.SurveyedGroup, now time.Time) groupRow {
	row := groupRow{SurveyedGroup: g, App: app, Drawn: now, State: wire.MapRunning}
	row.Group = g.WithExecutions()
	for _, q := range g.Queues {
		row.Retriable += q.DeadLetters
	}
	for _, x := range g.Executions {
		row.Retriable += x.Failed
		row.Uncounted = row.Uncounted || x.More
	}
	row.All = row.Total
	row.Done = row.Total - row.Waiting - row.Running
	row.Failures = row.Failed
	if m := g.Map; m != nil {
		row.Done, row.All, row.Failures, row.State = uint64(m.Succeeded+m.Failed), uint64(m.Total), uint64(m.Failed), m.Status
		if m.Status == wire.MapRunning && !m.Alive(now) {
			row.State = "silent"
		}
	} else if row.Done == row.All && !row.Uncounted {
		row.State = wire.MapFinished
	}
	return row
}

// exists reports whether Covey knows anything of the group.
func (g groupRow) exists() bool { return g.All > 0 || g.Map != nil }

// Mapping reports whether the group is that of a running map. Only its command can stop that.
func (g groupRow) Mapping() bool { return g.Map != nil && g.State == wire.MapRunning }

// Mixed reports whether the group has messages or executions, which the lists of calls lack.
func (g groupRow) Mixed() bool {
	return len(g.Executions) > 0 || slices.ContainsFunc(g.Queues, func(q wire.GroupQueue) bool { return q.Holds != wire.HoldsCalls })
}

// Cancellable reports whether anything is left but messages that are being delivered.
func (g groupRow) Cancellable() bool {
	stoppable := func(q wire.GroupQueue) bool { return q.Unfinished > 0 && q.Holds != wire.HoldsMessages }
	return g.Waiting > 0 || g.Uncounted || slices.ContainsFunc(g.Queues, stoppable)
}

// QueueLink leads to the group's part of a queue.
func (g groupRow) QueueLink(q wire.GroupQueue) string {
	kind, name, _ := strings.Cut(q.Queue, "/")
	return to(link("queues", g.App, kind, name), "group", g.Group.Group)
}

// Left estimates the time until the group is done, or returns 0.
func (g groupRow) Left() time.Duration {
	if g.Rate <= 0 || g.All <= g.Done {
		return 0
	}
	return time.Duration(min(float64(g.All-g.Done)/g.Rate, 1e9) * float64(time.Second)).Round(time.Second)
}

// Width is the share of a bar that shows its progress.
func (g groupRow) Width() string { return percent(int64(min(g.Done, g.All)), int64(g.All)) }

func (g groupRow) headline() string {
	if g.Map == nil {
		return fmt.Sprintf("The group “%s” has %s waiting, %s running and %s failed.", visible(g.Group.Group), number(g.Waiting), number(g.Running), number(g.Failed))
	}
	all := ""
	if g.All > 0 {
		all = " of " + number(g.All)
	}
	verb := "have"
	if g.Failures == 1 {
		verb = "has"
	}
	return fmt.Sprintf("The map of %s is %s: %s%s inputs are done, and %s %s failed.", g.Map.Function, g.State, number(g.Done), all, number(g.Failures), verb)
}

// failedInputs lists the inputs of a map that have no attempt left.
type failedInputs struct {
	App, Function string
	// Run is the name that the map's command takes.
	Run    string
	Causes []wire.MapCause
	// Cause is the one that the page selects, or empty. Count inputs have it, and Named of those are on the list's pages.
	Cause        string
	Count, Named int
	// Others is how many inputs have a cause that the map has not reported.
	Others int
	Rows   []wire.FailedInput
	Pager  pager
}

// failedInputs returns nil unless the group is a map with failures.
func (g groupRow) failedInputs(p params) *failedInputs {
	if g.Map == nil || g.Map.Failures == nil {
		return nil
	}
	f := &failedInputs{App: g.App, Function: g.Map.Function, Run: strings.TrimPrefix(g.Group.Group, client.MapGroup("")), Cause: p.Get("input_cause"), Others: g.Map.Failed}
	f.Causes = slices.SortedStableFunc(slices.Values(g.Map.Failures.Causes), func(a, b wire.MapCause) int { return cmp.Compare(b.Count, a.Count) })
	for _, c := range g.Map.Failures.Causes { // in the order of the report, so that a row stays on its page while the counts change
		f.Others -= c.Count
		if f.Cause == "" || c.Cause == f.Cause {
			f.Count += c.Count
			f.Rows = append(f.Rows, c.Inputs...)
		}
	}
	f.Others = max(f.Others, 0)
	if f.Cause == "" {
		f.Count += f.Others
	}
	f.Named = len(f.Rows)
	f.Rows, f.Pager = pageOf(p, f.Rows)
	return f
}

func (r *request) groups(ctx context.Context, app string, q wire.GroupQuery) (rows []groupRow, _ pager, _ error) {
	found, err := value(r.api.SurveyGroups(ctx, app, q))
	for _, g := range found.Items {
		row := newGroupRow(app, g, r.drawn())
		if row.State == wire.MapRunning {
			row.Rate = r.console.rates.observe([2]string{app, g.Group.Group}, row.Done, r.now)
		}
		rows = append(rows, row)
	}
	return rows, r.params.pagesAround(found.Previous, found.Next), err
}

// runningMaps returns those among the 100 maps of an app that have reported last.
func (r *request) runningMaps(ctx context.Context, app string) ([]groupRow, error) {
	rows, _, err := r.groups(ctx, app, wire.GroupQuery{Maps: true})
	rows = slices.DeleteFunc(rows, func(g groupRow) bool { return g.State != wire.MapRunning })
	slices.SortFunc(rows, func(a, b groupRow) int { return cmp.Compare(a.Group.Group, b.Group.Group) }) // they report in turns
	return rows, err
}

// mapsIn returns the running maps of the apps that have calls in the given queues.
func (r *request) mapsIn(ctx context.Context, queues []queueRow) (all []groupRow) {
	var apps []string
	for _, q := range queues {
		if q.Kind == "async" && q.Ready+q.Delayed+q.Leased > 0 && !slices.Contains(apps, q.App) {
			apps = append(apps, q.App)
		}
	}
	for _, app := range apps {
		rows, _ := r.runningMaps(ctx, app) // the queues still show their calls
		all = append(all, rows...)
	}
	return all
}

func groups(r *request) (*page, error) {
	apps, redirect, err := r.chooseApp()
	if redirect != nil || err != nil {
		return redirect, err
	}
	d := struct {
		Apps  []string
		Rows  part[[]groupRow]
		Pager pager
	}{Apps: apps}
	app := r.params.Get("app")
	q := wire.GroupQuery{Prefix: r.params.Get("prefix"), After: r.params.Get("after"), Before: r.params.Get("before"), Limit: rowsPerPage}
	load(r, &d.Rows, func(ctx context.Context) (rows []groupRow, err error) {
		rows, d.Pager, err = r.groups(ctx, app, q)
		return rows, err
	})
	r.loading.Wait()
	p := &page{template: "groups", Section: "Calls", Title: "Groups and maps of " + app, Data: &d}
	if q.Prefix != "" {
		p.Title += fmt.Sprintf(" that begin with “%s”", visible(q.Prefix))
	}
	if len(d.Rows.V) > 0 {
		names := ""
		for _, g := range d.Rows.V {
			names += " " + quote(g.Group.Group)
		}
		p.Command = command(fmt.Sprintf(`for group in%s; do %s --group "$group"; done`, names, covey("invocation count").flags("app", app)))
	}
	return p, nil
}

const (
	// rateWindow is the time over which a rate is averaged.
	rateWindow = 30 * time.Second
	// maxRates limits the groups that have a rate.
	maxRates = 4096
)

// rates derives the rates of groups from the counts that pages have shown, so it costs nothing while nobody looks.
type rates struct {
	mu      sync.Mutex
	samples map[[2]string][]sample
}

type sample struct {
	at   time.Time
	done uint64
}

// observe adds a count, and returns the growth per second, or -1 if that is not known yet.
func (r *rates) observe(key [2]string, done uint64, now time.Time) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := func(s sample) bool { return now.Sub(s.at) > rateWindow }
	if len(r.samples) >= maxRates {
		maps.DeleteFunc(r.samples, func(_ [2]string, all []sample) bool { return old(all[len(all)-1]) })
	}
	if r.samples == nil || len(r.samples) >= maxRates {
		r.samples = map[[2]string][]sample{}
	}
	all := slices.DeleteFunc(r.samples[key], func(s sample) bool { return old(s) || s.done > done }) // a redrive lowers the count
	if len(all) == 0 || now.Sub(all[len(all)-1].at) >= time.Second {
		all = append(all, sample{now, done})
	}
	r.samples[key] = all
	if took := now.Sub(all[0].at); took >= time.Second {
		return float64(done-all[0].done) / took.Seconds()
	}
	return -1
}
