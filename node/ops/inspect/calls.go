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
	"github.com/covey-dev/covey/node/ops/telemetry/history"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// failingStreak is how many of a version's latest calls make it critical by failing, however many have succeeded before.
	failingStreak = 5
	// maxStreakChecks limits the versions whose latest calls are read, because each takes a query of all nodes.
	maxStreakChecks = 20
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
	recent := in.History(ctx, wire.HistoryQuery{App: app, Since: now.Add(-5 * time.Minute)})
	rows := slices.DeleteFunc(slices.Clone(recent.Rows), func(r wire.HistoryRow) bool { return r.Errors == 0 })
	slices.SortStableFunc(rows, func(a, b wire.HistoryRow) int { return cmp.Compare(b.Errors, a.Errors) })
	streaks := make([]bool, len(rows))
	checks := 0
	for i, r := range rows {
		if r = recent.Without(r, wire.OutcomeNoNode); r.Errors >= failingStreak && r.Severity() != wire.Critical && checks < maxStreakChecks {
			checks++
			asking.Go(func() { streaks[i] = in.latestCallsFail(ctx, r) })
		}
	}
	asking.Wait()
	view := in.cluster.View()
	remedies := rollbacks{view: view, now: now, past: sync.OnceValue(func() *wire.History {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), query.Timeout) // a silent node has used up the first one
		defer cancel()
		return new(in.History(ctx, wire.HistoryQuery{App: app, Since: now.Add(-history.Retention)}))
	})}
	var blamed []wire.Alert // in the order of remedies.failing
	for i, r := range rows {
		key := state.VersionKey{App: state.AppName(r.App), Function: state.FunctionName(r.Function), Number: state.VersionNumber(r.Version)}
		f := view.Function(key.App, key.Function)
		over := !streaks[i] && recovered(r, lately)
		if over || f == nil || !f.Aliased(key.Number) || excused[key] || assign.Absent(view, in.cluster, f.Version(key.Number).Config) {
			continue
		}
		switch a, ofCode := versionAlert(&recent, r, streaks[i]); {
		case ofCode:
			blamed = append(blamed, a)
			remedies.failing = append(remedies.failing, key)
		case a.Severity != "":
			all = append(all, a)
		}
	}
	for i, key := range remedies.failing {
		var advice string
		if advice, blamed[i].Rollback = remedies.advise(key); advice != "" {
			blamed[i].Remedy += "; " + advice
		}
	}
	return slices.Concat(sick, blamed, all)
}

// versionAlert judges a version by its row in the last five minutes. streak means that its latest calls have all failed.
// The alert has no severity if the version is well. ofCode reports whether most of the failures are its handler's.
func versionAlert(recent *wire.History, r wire.HistoryRow, streak bool) (a wire.Alert, ofCode bool) {
	function := r.App + "/" + r.Function
	version := fmt.Sprint(function, ":", r.Version)
	placed := recent.Without(r, wire.OutcomeNoNode)
	a = wire.Alert{
		Function: function, Version: version, Severity: placed.Severity(),
		Text:   fmt.Sprintf("%s failed %d of %d calls in the last five minutes", version, placed.Errors, placed.Calls),
		Remedy: fmt.Sprintf("see `covey invocation list %s --failed`", function),
	}
	if streak {
		a.Severity = wire.Critical
		a.Text += ", including all of the latest ones"
	}
	refused := placed.Errors - recent.Without(placed, wire.OutcomeRefused).Errors
	switch {
	case a.Severity == "" && r.Severity() != "" && placed.Errors < r.Errors: // while the nodes are away, their own checks are critical
		return wire.Alert{
			Function: function, Severity: wire.Warning,
			Text:   fmt.Sprintf("%d of %d calls of %s found no node in the last five minutes", r.Errors-placed.Errors, r.Calls, version),
			Remedy: "its code did not run; see `covey node list` for nodes that are still drained or down",
		}, false
	case 2*refused > placed.Errors:
		a.Remedy = fmt.Sprintf("Covey refused %d of them before the code ran, so raise the limit or add the capacity that `covey invocation list %s --failed` names", refused, function)
		return a, false
	}
	return a, a.Severity != ""
}

// latestCallsFail reports whether the last failingStreak calls of a row's version have all failed.
func (in *Inspector) latestCallsFail(ctx context.Context, r wire.HistoryRow) bool {
	const limit = 20 * failingStreak // a canary gets only some of its function's calls
	calls := in.Requests(ctx, wire.RequestQuery{App: r.App, Function: r.Function, Limit: limit}).Items
	calls = slices.DeleteFunc(calls, func(c wire.Request) bool { return c.Version != r.Version || c.Outcome == wire.OutcomeNoNode })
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
			Text:     fmt.Sprintf("%s fails calls of %s that succeed on other nodes, so it gets only probes", node, someOf(names)),
			Remedy:   fmt.Sprintf("see `covey invocation list %s --failed` and check what %s can reach, or run `covey node drain %[2]s`", names[0], node),
		})
	}
	return all, excused
}
