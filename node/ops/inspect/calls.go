package inspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// failingStreak is how many of a version's latest calls make it critical by failing, however many have succeeded before.
	failingStreak = 5
	// maxStreakChecks limits the versions whose latest calls are read, because each takes a query of all nodes.
	maxStreakChecks = 20
	// maxFailingShown limits the failing versions in the status.
	maxFailingShown = 5
)

// CallProblems says what makes calls fail, in one app or in all if app is empty, the most urgent first. It is the one
// rule by which the status and the console judge calls, and it names nothing of another app.
func (in *Inspector) CallProblems(ctx context.Context, app string) []wire.Alert {
	ctx, cancel := context.WithTimeout(ctx, query.Timeout)
	defer cancel()
	all := append(noNodeServes(in.cluster.View(), in.cluster.Alive), in.failingVersions(ctx, app)...)
	slices.SortStableFunc(all, func(a, b wire.Alert) int { return strings.Compare(a.Severity, b.Severity) }) // critical first
	return all
}

// noNodeServes reports that every node that is up has been drained.
func noNodeServes(view *state.View, alive func(state.NodeID) bool) []wire.Alert {
	if slices.ContainsFunc(view.Members(), func(m *state.Member) bool { return !m.Draining && alive(m.ID) }) {
		return nil
	}
	return []wire.Alert{{Severity: wire.Critical, Text: "no node takes calls, because all are drained or down", Remedy: "run `covey node resume NODE`"}}
}

// failingVersions reports the failing versions that an alias points to, those with the most errors first. If a
// version fails only on some nodes, it reports those instead.
func (in *Inspector) failingVersions(ctx context.Context, app string) (all []wire.Alert) {
	now := in.cluster.Clock().Now()
	var sick []wire.Alert
	var excused map[state.VersionKey]bool
	var asking sync.WaitGroup
	asking.Go(func() { sick, excused = in.sickNodes(ctx, app) })
	var lately []wire.HistoryRow
	asking.Go(func() { lately = in.History(ctx, wire.HistoryQuery{App: app, Since: now.Add(-time.Minute)}).Rows })
	rows := in.History(ctx, wire.HistoryQuery{App: app, Since: now.Add(-5 * time.Minute)}).Rows
	slices.SortStableFunc(rows, func(a, b wire.HistoryRow) int { return cmp.Compare(b.Errors, a.Errors) })
	streaks := make([]bool, len(rows))
	checks := 0
	for i, r := range rows {
		if r.Errors >= failingStreak && r.Severity() != wire.Critical && checks < maxStreakChecks {
			checks++
			asking.Go(func() { streaks[i] = in.latestCallsFail(ctx, r) })
		}
	}
	asking.Wait()
	for i, r := range rows {
		f := in.cluster.View().Function(state.AppName(r.App), state.FunctionName(r.Function))
		number := state.VersionNumber(r.Version)
		unwell := streaks[i] || r.Severity() != "" && !recovered(r, lately)
		failing := unwell && f != nil && f.Aliased(number)
		if !failing || excused[state.VersionKey{App: f.App, Function: f.Name, Number: number}] {
			continue
		}
		if assign.Absent(in.cluster.View(), in.cluster, f.Version(number).Config) {
			continue
		}
		a := wire.Alert{
			Function: f.Key().String(),
			Severity: r.Severity(), Text: fmt.Sprintf("%s:%d failed %d of %d calls in the last five minutes", f.Key(), number, r.Errors, r.Calls),
			Remedy: fmt.Sprintf("see `covey invocation list %s --failed`", f.Key()), Version: fmt.Sprintf("%s:%d", f.Key(), number),
		}
		if streaks[i] {
			a.Severity = wire.Critical
			a.Text += ", including all of the latest ones"
		}
		if live := f.Alias(state.Live); live.Version == number && len(f.Versions) > 1 && now.Sub(live.Updated) < time.Hour {
			a.Remedy += fmt.Sprintf("; it went live within the last hour, so consider `covey rollback %s`", f.Key())
		}
		all = append(all, a)
	}
	return append(sick, all...)
}

// latestCallsFail reports whether the last failingStreak calls of a row's version have all failed.
func (in *Inspector) latestCallsFail(ctx context.Context, r wire.HistoryRow) bool {
	const limit = 20 * failingStreak // a canary gets only some of its function's calls
	calls := in.Requests(ctx, wire.RequestQuery{App: r.App, Function: r.Function, Limit: limit}).Items
	calls = slices.DeleteFunc(calls, func(c wire.Request) bool { return c.Version != r.Version })
	return len(calls) >= failingStreak && !slices.ContainsFunc(calls[:failingStreak], func(c wire.Request) bool { return c.Outcome == "ok" })
}

// recovered reports whether the version of a row has lately had calls, and none has failed.
func recovered(r wire.HistoryRow, lately []wire.HistoryRow) bool {
	return slices.ContainsFunc(lately, func(l wire.HistoryRow) bool {
		same := l.App == r.App && l.Function == r.Function && l.Version == r.Version
		return same && l.Calls > 0 && l.Errors == 0
	})
}

// ownOutliers returns those of clients' calls, and on the events leader also those of events.
func (in *Inspector) ownOutliers(ctx context.Context, _ struct{}) ([]scheduler.Outlier, error) {
	all := in.cfg.Traffic.Outliers()
	for _, o := range in.cfg.Events.Outliers(ctx) {
		if in.cluster.View().Version(o.Version) != nil {
			all = append(all, scheduler.Outlier{Version: o.Version, Node: state.NodeID(o.Node), Ejected: o.Ejected})
		}
	}
	return all, nil
}

// sickNodes reports the live nodes that any node has ejected. It also returns the versions whose
// recent failures an ejection explains, even if the node has recovered since.
func (in *Inspector) sickNodes(ctx context.Context, app string) (all []wire.Alert, excused map[state.VersionKey]bool) {
	excused = map[state.VersionKey]bool{}
	functions := map[string][]string{} // by node name
	for _, r := range in.outliers.Live(ctx, struct{}{}) {
		for _, o := range r.Reply {
			if app != "" && o.Version.App != state.AppName(app) {
				continue
			}
			excused[o.Version] = true
			m := in.cluster.View().Member(o.Node)
			if serving := m != nil && !m.Draining && in.cluster.Alive(m.ID); serving && o.Ejected {
				functions[m.Name] = append(functions[m.Name], o.Version.FunctionKey().String())
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(functions)) {
		names := slices.Compact(slices.Sorted(slices.Values(functions[node])))
		all = append(all, wire.Alert{
			Function: names[0],
			Severity: wire.Critical,
			Text:     fmt.Sprintf("%s fails calls of %.200s that succeed on other nodes, so it gets only probes", node, strings.Join(names, ", ")),
			Remedy:   fmt.Sprintf("see `covey invocation list %s --failed` and check what %s can reach, or run `covey node drain %[2]s`", names[0], node),
		})
	}
	return all, excused
}
