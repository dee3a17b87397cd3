package history

import (
	"cmp"
	"slices"
	"time"
	"unique"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

// maxRows limits a report.
const maxRows = 5000

// Part is one node's answer to a query.
type Part struct {
	Rows      []*Row
	Groups    []Group // each with one Count, which has the total
	Truncated bool
	Loads     []wire.HistoryLoad
}

// Row is a version's traffic in one step.
type Row struct {
	RowKey
	Calls, Errors, Cold uint64
	// Times holds hundredths of calls, by the bucket of an [invoke.Histogram].
	Times map[uint8]uint64
}

// RowKey has the step's start in Unix time.
type RowKey struct {
	state.VersionKey
	Start int64
}

// rows holds at most maxRows.
type rows struct {
	all       []*Row
	byKey     map[RowKey]*Row
	truncated bool
}

// add adds to a row's counts, and returns its times.
func (rs *rows) add(key RowKey, calls, errors, cold uint64) map[uint8]uint64 {
	r := rs.byKey[key]
	if r == nil {
		if len(rs.all) == maxRows {
			rs.truncated = true
			return nil
		}
		r = &Row{RowKey: key, Times: map[uint8]uint64{}}
		rs.all = append(rs.all, r)
		rs.byKey[key] = r
	}
	r.Calls = r.Calls + calls
	r.Errors = r.Errors + errors
	r.Cold = r.Cold + cold
	return r.Times
}

// Query returns this node's part of a report, up to this moment. q.Since must be set, so that all
// nodes use the same steps.
func (h *History) Query(q wire.HistoryQuery) Part {
	q.Since = q.Since.Truncate(time.Minute)
	// from returns the start of a version's visible history, or the zero time if it has none.
	from := func(key state.VersionKey) time.Time {
		if _, shown := shownAs(q, key); !shown {
			return time.Time{}
		}
		version, _ := cutTask(key)
		return h.cfg.Created(version.FunctionKey()).Truncate(time.Minute)
	}
	h.mu.Lock()
	minutes := append(slices.Clone(h.minutes), h.sampleLocked())
	h.mu.Unlock()
	found := rows{byKey: map[RowKey]*Row{}}
	starts := map[unique.Handle[state.VersionKey]]time.Time{}
	for _, m := range slices.Backward(minutes) { // truncation drops the oldest
		if m.start.Before(q.Since) {
			continue
		}
		step := q.Since
		if q.Step > 0 {
			step = m.start.Truncate(q.Step)
		}
		for _, p := range m.points {
			start, known := starts[p.key]
			if !known {
				start = from(p.key.Value())
				starts[p.key] = start
			}
			if !start.IsZero() && !m.start.Before(start) {
				key := RowKey{Start: step.Unix()}
				if !q.Total {
					key.VersionKey, _ = shownAs(q, p.key.Value())
				}
				p.spread(found.add(key, uint64(p.Calls), uint64(p.Errors), uint64(p.Cold)))
			}
		}
	}
	out := Part{Rows: found.all, Truncated: found.truncated}
	if q.Total && q.Step > 0 {
		out.Loads = h.loadsOf(minutes, q)
	}
	h.groups.mu.Lock()
	defer h.groups.mu.Unlock()
	for key, g := range h.groups.all {
		if start := cmp.Or(from(key.VersionKey), from(withTask(key.VersionKey, state.FunctionName(key.task)))); !start.IsZero() {
			var total Count
			for _, c := range g.since(slices.MaxFunc([]time.Time{start, q.Since}, time.Time.Compare)).Counts {
				total.Calls += c.Calls
			}
			if total.Calls > 0 {
				out.Groups = append(out.Groups, Group{Shape: g.Shape, Latest: g.Latest, Counts: []Count{total}})
			}
		}
	}
	return out
}

// spread counts the calls between two ranks as the slower of them. A percentile over several
// minutes or nodes can therefore be too high, but never too low.
func (s Summary) spread(into map[uint8]uint64) {
	var below uint64
	for i := 0; into != nil && i < len(ranks); i++ {
		into[s.Buckets[i]] += uint64(s.Calls) * (ranks[i] - below)
		below = ranks[i]
	}
}

// Merge combines the nodes' parts.
func Merge(parts []Part) wire.History {
	found := rows{byKey: map[RowKey]*Row{}}
	merged := map[groupKey]*wire.CallGroup{}
	out := wire.History{Rows: []wire.HistoryRow{}, Groups: []wire.CallGroup{}}
	for _, part := range parts {
		out.Truncated = out.Truncated || part.Truncated
		out.Loads = append(out.Loads, part.Loads...)
		for _, r := range part.Rows {
			if times := found.add(r.RowKey, r.Calls, r.Errors, r.Cold); times != nil {
				for bucket, n := range r.Times {
					times[bucket] += n
				}
			}
		}
		for _, g := range part.Groups {
			sum := merged[g.key()]
			r := g.Latest
			if sum == nil {
				sum = &wire.CallGroup{App: r.App, Function: r.Function, Task: r.Task, Version: r.Version, Failed: g.Shape != ""}
				merged[g.key()] = sum
			}
			for _, c := range g.Counts {
				sum.Calls += uint64(c.Calls)
			}
			if r.Start.After(sum.Last) {
				sum.Last = r.Start.UTC()
				sum.RequestID = r.RequestID
				sum.Outcome = r.Outcome
				sum.Error = r.Error
				sum.Took = r.Took
			}
		}
	}
	for _, r := range found.all {
		var times invoke.Histogram
		for bucket, n := range r.Times {
			times[min(int(bucket), invoke.Buckets-1)] += n
		}
		out.Rows = append(out.Rows, wire.HistoryRow{
			App: string(r.App), Function: string(r.Function), Version: uint64(r.Number), Start: time.Unix(r.Start, 0).UTC(),
			Calls: r.Calls, Errors: r.Errors, Cold: r.Cold,
			P50: wire.Duration(times.Quantile(0.4999)), P99: wire.Duration(times.Quantile(0.9899)), // rounding must not select the next rank
		})
	}
	for _, g := range merged {
		out.Groups = append(out.Groups, *g)
	}
	slices.SortFunc(out.Rows, func(a, b wire.HistoryRow) int {
		return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(a.App, b.App), cmp.Compare(a.Function, b.Function), cmp.Compare(a.Version, b.Version))
	})
	slices.SortFunc(out.Loads, func(a, b wire.HistoryLoad) int { return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(a.Node, b.Node)) })
	slices.SortFunc(out.Groups, func(a, b wire.CallGroup) int { return cmp.Or(cmp.Compare(b.Calls, a.Calls), b.Last.Compare(a.Last)) })
	out.Truncated = out.Truncated || found.truncated
	return out
}
