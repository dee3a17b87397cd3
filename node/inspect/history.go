package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/node/telemetry/history"
	"github.com/covey-dev/covey/plugins"
)

// History merges the histories of the nodes that respond.
func (in *Inspector) History(ctx context.Context, q wire.HistoryQuery) wire.History {
	q.Since = cmp.Or(q.Since, in.cluster.Clock().Now().Add(-time.Hour))
	results := in.history.Live(ctx, q)
	var parts []history.Part
	for _, r := range results {
		if r.Err == nil {
			parts = append(parts, r.Reply)
		}
	}
	out := history.Merge(parts)
	out.Missing = query.Missing(results)
	return out
}

// RecordsKept is the number of invocations that a node keeps for `covey explain`. They take a
// few megabytes.
const RecordsKept = 4096

// recordRequest names an invocation. Callers choose request IDs, so several apps can have the same.
type recordRequest struct{ App, RequestID string }

// Explain fetches an invocation's record from its entry node, or returns [plugins.ErrNotFound].
// An empty app means any.
func (in *Inspector) Explain(ctx context.Context, app, requestID string) (found *invoke.Record, _ error) {
	for _, r := range in.record.All(ctx, recordRequest{app, requestID}) {
		// A client that retried on another node left two records. The later one has the outcome.
		if r.Reply != nil && (found == nil || r.Reply.Start.After(found.Start)) {
			found = r.Reply
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%w: no node has a record of request %s; each keeps the last %d", plugins.ErrNotFound, requestID, RecordsKept)
	}
	return found, nil
}

// ownRecord returns the record of an invocation that entered here, or nil.
func (in *Inspector) ownRecord(req recordRequest) *invoke.Record {
	record, ok := in.cfg.Records.Find(req.RequestID)
	if !ok || req.App != "" && req.App != record.App {
		if record, ok = in.cfg.History.Find(req.App, req.RequestID); !ok {
			return nil
		}
	}
	return &record
}

// failingVersions reports the worst of the failing versions that an alias points to.
func (in *Inspector) failingVersions(ctx context.Context) (all []wire.Alert) {
	now := in.cluster.Clock().Now()
	rows := in.History(ctx, wire.HistoryQuery{Since: now.Add(-5 * time.Minute)}).Rows
	slices.SortStableFunc(rows, func(a, b wire.HistoryRow) int { return cmp.Compare(b.Errors, a.Errors) })
	for _, r := range rows {
		f, number := in.cluster.View().Function(state.AppName(r.App), state.FunctionName(r.Function)), state.VersionNumber(r.Version)
		if f == nil || !f.Aliased(number) || !r.Failing() || len(all) == 5 {
			continue
		}
		a := wire.Alert{
			Severity: wire.Critical, Text: fmt.Sprintf("%s:%d failed %d of %d calls in the last five minutes", f.Key(), number, r.Errors, r.Calls),
			Remedy: fmt.Sprintf("see `covey invocation list %s --failed`", f.Key()),
		}
		if live := f.Alias(state.Live); live.Version == number && len(f.Versions) > 1 && now.Sub(live.Updated) < time.Hour {
			a.Remedy += fmt.Sprintf("; it went live within the last hour, so consider `covey rollback %s`", f.Key())
		}
		all = append(all, a)
	}
	return all
}
