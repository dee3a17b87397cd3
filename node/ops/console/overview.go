package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// overviewRows limits each list of the overview, and overviewProblems that of the problems.
const overviewRows, overviewProblems = 8, 12

func overview(r *request) (*page, error) {
	var d struct {
		Traffic   traffic
		Status    part[wire.Status]
		Nodes     part[[]wire.NodeStatus]
		All       part[[]wire.Function]
		Queues    part[[]queueRow]
		Schedules part[[]wire.Trigger]
		Changes   part[wire.AuditRecords]
		Functions []*functionRow
		Maps      []groupRow
		// Failing is the function that the headline is about, or nil.
		Failing *functionRow
		// More counts what each list leaves out.
		More struct{ Problems, Functions, Queues, Schedules int }
	}
	d.Traffic.load(r, "", "")
	load(r, &d.Status, func(ctx context.Context) (wire.Status, error) { return value(r.api.Status(ctx)) })
	load(r, &d.Nodes, r.api.Nodes)
	load(r, &d.All, func(ctx context.Context) ([]wire.Function, error) { return r.api.Functions(ctx, "") })
	load(r, &d.Queues, func(ctx context.Context) ([]queueRow, error) {
		apps, err := r.apps()
		if err != nil {
			return nil, err
		}
		all, err := r.queues(ctx, apps)
		d.Maps = r.mapsIn(ctx, all)
		return all, err
	})
	load(r, &d.Schedules, func(ctx context.Context) ([]wire.Trigger, error) { return r.api.Triggers(ctx, "", "") })
	load(r, &d.Changes, func(ctx context.Context) (wire.AuditRecords, error) {
		return value(r.api.Audit(ctx, wire.AuditQuery{Outcome: "ok", Limit: 5}))
	})
	r.loading.Wait()

	if d.Status.Denied() { // the token is for one app
		d.Status.V.Problems = d.Traffic.Problems.V
	}
	d.Functions = d.Traffic.rank(d.All.V)
	r.addAddresses(first(d.Functions, overviewRows), d.Schedules.V) // it still has all triggers
	for _, f := range d.Functions {
		d.Traffic.mark(liveAlias(f.Function).Updated, fmt.Sprint(f.Name, ":", f.Live))
		if d.Failing == nil && headlines(f, d.Status.V.Problems) {
			d.Failing = f
		}
	}
	d.Queues.V = slices.DeleteFunc(d.Queues.V, func(q queueRow) bool { return q.Dead+q.Ready+q.Delayed+q.Leased == 0 })
	dead := slices.IndexFunc(d.Queues.V, func(q queueRow) bool { // a running map retries its inputs itself
		return q.Dead > 0 && !slices.ContainsFunc(d.Maps, func(g groupRow) bool { return g.App == q.App && q.Path() == "async/"+g.Map.Function })
	})
	var letters queueRow
	if dead >= 0 {
		letters = d.Queues.V[dead]
	}
	d.Schedules.V = slices.DeleteFunc(d.Schedules.V, func(t wire.Trigger) bool { return t.Next.IsZero() })
	slices.SortFunc(d.Schedules.V, func(a, b wire.Trigger) int { return a.Next.Compare(b.Next) })
	d.Functions, d.More.Functions = cut(d.Functions, overviewRows)
	d.Queues.V, d.More.Queues = cut(d.Queues.V, overviewRows)
	d.Schedules.V, d.More.Schedules = cut(d.Schedules.V, overviewRows)
	problems := d.Status.V.Problems
	d.Status.V.Problems, d.More.Problems = cut(problems, overviewProblems)

	p := &page{template: "overview", Section: "Overview", Command: "covey status", Title: "All is well.", Data: &d}
	switch {
	case len(problems) > 0 && problems[0].Severity == wire.Critical:
		p.Title = sentence(problems[0].Text)
		if critical := slices.DeleteFunc(slices.Clone(problems), func(a wire.Alert) bool { return a.Severity != wire.Critical }); len(critical) > 1 {
			p.Title += fmt.Sprintf(" That is one of %d critical problems.", len(critical))
		}
		p.Tone = "bad"
	case d.Failing != nil:
		p.Title = fmt.Sprintf("%s is failing.", d.Failing)
		p.Tone = "bad"
	case cmp.Or(d.All.Err, d.Traffic.Versions.Err, d.Traffic.Problems.Err) != nil || d.Status.Err != nil && !d.Status.Denied():
		p.Title = "This node cannot tell how the cluster is doing."
		p.Tone = "warn"
	case letters.Dead > 0:
		p.Title = letters.failures()
		p.Tone = "warn"
	case len(d.All.V) == 0:
		p.Title = "The cluster is ready for its first function."
	case len(problems) > 0:
		p.Title = fmt.Sprintf("The cluster has %s.", plural(len(problems), "warning"))
		p.Tone = "warn"
	case len(d.Maps) > 0:
		p.Title = d.Maps[0].headline()
	}
	return p, nil
}

// headlines reports whether the page's title can be about a function. A critical problem decides it.
func headlines(f *functionRow, problems []wire.Alert) bool {
	if len(problems) > 0 && problems[0].Severity == wire.Critical {
		return f.Failing != 0 && problems[0].Version == fmt.Sprint(f, ":", f.Failing)
	}
	return f.Failing != 0
}

func first[T any](all []T, n int) []T { return all[:min(len(all), n)] }

// cut is first, and also counts the rest.
func cut[T any](all []T, n int) (_ []T, rest int) { return first(all, n), max(len(all)-n, 0) }

// sentence adds a full stop. It capitalizes only common words, because names are case-sensitive.
func sentence(text string) string {
	if word, _, _ := strings.Cut(text, " "); slices.Contains([]string{"no", "nothing", "there", "your", "the", "this", "see", "start", "run"}, word) {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return text + "."
}
