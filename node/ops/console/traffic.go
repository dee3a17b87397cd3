package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// traffic is the history of an app, a function or everything that a token sees.
type traffic struct {
	// Range is one of the keys of ranges.
	Range string
	// Versions has one row per version, and Steps one per step.
	Versions, Steps part[wire.History]
	// Problems are those that make calls fail now, whatever the range.
	Problems part[[]wire.Alert]

	// Params is the page's query, for the links to other ranges.
	Params params

	query wire.HistoryQuery
	now   time.Time
	marks [][2]any // Unix time and label
}

// ranges holds the periods that charts offer, and their steps.
var ranges = map[string][2]time.Duration{"1h": {time.Hour, time.Minute}, "6h": {6 * time.Hour, 5 * time.Minute}, "24h": {24 * time.Hour, 15 * time.Minute}}

// choose sets the period that the request names.
func (t *traffic) choose(r *request) {
	t.Params, t.now = r.params, r.now
	t.Range = r.params.Get("range")
	if ranges[t.Range][0] == 0 {
		t.Range = "1h"
	}
	period := ranges[t.Range]
	t.query = wire.HistoryQuery{Since: r.now.Add(-period[0]).Truncate(period[1]), Step: period[1], Total: true}
}

func (t *traffic) load(r *request, app, function string) {
	t.choose(r)
	t.query.App, t.query.Function = app, function
	all := wire.HistoryQuery{App: app, Function: function, Since: t.query.Since}
	load(r, &t.Versions, func(ctx context.Context) (wire.History, error) { return value(r.api.History(ctx, all)) })
	load(r, &t.Steps, func(ctx context.Context) (wire.History, error) { return value(r.api.History(ctx, t.query)) })
	load(r, &t.Problems, func(ctx context.Context) ([]wire.Alert, error) { return r.api.CallProblems(ctx, app) })
}

// mark adds a deploy to the charts.
func (t *traffic) mark(at time.Time, label string) {
	if at.After(t.query.Since) && len(t.marks) < 30 {
		t.marks = append(t.marks, [2]any{at.Truncate(t.query.Step).Unix(), label})
	}
}

// Total adds up all versions.
func (t *traffic) Total() (sum wire.HistoryRow) {
	for _, r := range t.Steps.V.Rows {
		sum.Calls = sum.Calls + r.Calls
		sum.Errors = sum.Errors + r.Errors
	}
	return sum
}

// Failures returns the most frequent errors, and Slow the slow calls.
func (t *traffic) Failures() callGroups { return t.groups(true, "--failed") }
func (t *traffic) Slow() callGroups     { return t.groups(false, "--slow") }

// callGroups has the first few of All groups. Rest is the command that lists all.
type callGroups struct {
	First []wire.CallGroup
	All   int
	Rest  command
}

func (t *traffic) groups(failed bool, flag string) callGroups {
	all := slices.DeleteFunc(slices.Clone(t.Versions.V.Groups), func(g wire.CallGroup) bool { return g.Failed != failed })
	var apps []string
	for _, g := range all {
		apps = append(apps, g.App)
	}
	slices.Sort(apps)
	rest := covey("invocation list "+flag).flags("function", t.query.Function, "since", t.Range).inEach(slices.Compact(apps))
	return callGroups{first(all, overviewRows), len(all), rest}
}

// chart is drawn by console.js.
type chart struct{ Name, Summary, JSON string }

// starts returns the Unix time of each step.
func (t *traffic) starts() (all []int64) {
	for at := t.query.Since; !at.After(t.now); at = at.Add(t.query.Step) {
		all = append(all, at.Unix())
	}
	return all
}

// draw returns the JSON of a chart. Each series has a value or nil for each step.
func (t *traffic) draw(kind string, names []string, series ...any) string {
	text, _ := json.Marshal(map[string]any{"kind": kind, "names": names, "data": append([]any{t.starts()}, series...), "marks": t.marks}) // only numbers and text
	return string(text)
}

// loadSeries sums up a figure of the nodes for each step.
func (t *traffic) loadSeries(value func(wire.HistoryLoad) float64) (series []float64) {
	byStart := map[int64]float64{}
	for _, l := range t.Steps.V.Loads {
		byStart[l.Start.Unix()] += value(l)
	}
	for _, at := range t.starts() {
		series = append(series, byStart[at])
	}
	return series
}

// InstanceCharts returns the charts of instances and of their memory.
func (t *traffic) InstanceCharts() []chart {
	instances := t.loadSeries(func(l wire.HistoryLoad) float64 { return float64(l.Instances) })
	memory := t.loadSeries(func(l wire.HistoryLoad) float64 { return float64(l.MemoryBytes >> 20) })
	return []chart{
		{"Instances", fmt.Sprint("up to ", slices.Max(instances)), t.draw("instances", []string{"instances"}, instances)},
		{"Memory", "up to " + size(int64(slices.Max(memory))<<20), t.draw("memory", []string{"memory"}, memory)},
	}
}

// cpuChart returns the chart of a node's CPUs.
func (t *traffic) cpuChart(node string) chart {
	used := t.loadSeries(func(l wire.HistoryLoad) float64 {
		if l.Node != node {
			return 0
		}
		return l.CPUPercent
	})
	return chart{node, fmt.Sprintf("up to %.0f%%", slices.Max(used)), t.draw("cpu", []string{"CPU"}, used)}
}

// Charts returns the charts of calls, errors and latency.
func (t *traffic) Charts() []chart {
	byStart := map[int64]wire.HistoryRow{}
	for _, r := range t.Steps.V.Rows {
		byStart[r.Start.Unix()] = r
	}
	var calls, errors, p50, p99 []any
	for _, at := range t.starts() {
		r, called := byStart[at]
		calls = append(calls, r.Calls)
		errors = append(errors, r.Errors)
		p50, p99 = append(p50, nil), append(p99, nil)
		if called {
			p50[len(p50)-1] = r.P50.Seconds() * 1000
			p99[len(p99)-1] = r.P99.Seconds() * 1000
		}
	}
	total := t.Total()
	return []chart{
		{"Calls", number(total.Calls), t.draw("calls", []string{"calls"}, calls)},
		{"Errors", number(total.Errors), t.draw("errors", []string{"errors"}, errors)},
		{"Latency", "p50 and p99", t.draw("latency", []string{"p50", "p99"}, p50, p99)},
	}
}

// functionRow is a function with the traffic of all its versions.
type functionRow struct {
	wire.Function
	Calls, Errors, Cold uint64
	// OfLive is the traffic of the live version alone.
	OfLive wire.HistoryRow
	// Problems are those of its calls, the most urgent first.
	Problems []wire.Alert
	// Addresses is set only on the pages that show it.
	Addresses []address
	// Failure is the most frequent recent error of the failing version, or else of the live one. It may be nil.
	Failure *wire.CallGroup
	// Failing is the version that has a critical problem, or 0. It may be a canary.
	Failing uint64
}

// rank returns the functions, the most troubled first.
func (t *traffic) rank(functions []wire.Function) []*functionRow {
	all := make([]*functionRow, len(functions))
	rows := make([]functionRow, len(functions))
	byName := make(map[[2]string]*functionRow, len(functions))
	for i, f := range functions {
		rows[i].Function = f
		all[i] = &rows[i]
		byName[[2]string{f.App, f.Name}] = all[i]
	}
	for _, p := range t.Problems.V {
		app, name, _ := strings.Cut(p.Function, "/")
		f := byName[[2]string{app, name}]
		if f == nil {
			continue
		}
		f.Problems = append(f.Problems, p)
		if f.Failing == 0 && p.Severity == wire.Critical && p.Version != "" {
			f.Failing, _ = strconv.ParseUint(strings.TrimPrefix(p.Version, p.Function+":"), 10, 64) // a node has formatted it
		}
	}
	for _, g := range t.Versions.V.Groups {
		f := byName[[2]string{g.App, g.Function}]
		if f == nil || f.Failure != nil {
			continue
		}
		if recent := t.now.Sub(g.Last) < 5*time.Minute; recent && g.Failed && g.Version == cmp.Or(f.Failing, f.Live) {
			f.Failure = &g
		}
	}
	for _, r := range t.Versions.V.Rows {
		if f := byName[[2]string{r.App, r.Function}]; f != nil {
			f.Calls = f.Calls + r.Calls
			f.Errors = f.Errors + r.Errors
			f.Cold = f.Cold + r.Cold
			if r.Version == f.Live {
				f.OfLive = r
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *functionRow) int {
		return cmp.Or(cmp.Compare(b.urgency(), a.urgency()), cmp.Compare(b.Errors, a.Errors), cmp.Compare(b.Calls, a.Calls))
	})
	return all
}

// urgency ranks a function that fails now above one that has recovered, however many errors that had.
func (f *functionRow) urgency() int {
	if f.Failing != 0 {
		return 2
	}
	return min(len(f.Problems), 1)
}

// String returns "APP/NAME".
func (f *functionRow) String() string { return fmt.Sprint(f.App, "/", f.Name) }

// matches reports whether the function's name, runtime and addresses contain every word of a search.
func (f *functionRow) matches(search string) bool {
	text := f.String() + " " + f.Runtime
	for _, a := range f.Addresses {
		text += " " + a.Text
	}
	for word := range strings.FieldsSeq(strings.ToLower(search)) {
		if !strings.Contains(strings.ToLower(text), word) {
			return false
		}
	}
	return true
}
