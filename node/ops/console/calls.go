package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// states lists those of a call in the order of its life. A queue's messages have only the first three.
var states = []string{"waiting", "running", "failed", "succeeded", "cancelled"}

// waitFilters lists the statuses of a selector that narrow the waiting calls.
var waitFilters = []string{"ready", "delayed", "retrying"}

// work is a survey of an app's calls or of one queue, as a page lists it.
type work struct {
	App    string
	Query  wire.SurveyQuery
	Params params
	Survey part[wire.Survey]
	// whole is loaded if the list has only one cause; see Totals.
	whole part[wire.Survey]
	Pager pager
	// mapping means that the calls are those of a running map, which would go on without them.
	mapping bool
	// drawn and back are parameters of the actions.
	drawn, back string
	scopes      Scopes
}

// selectorOf reads the filters of a page or an action.
func selectorOf(p params) (wire.Selector, error) {
	since, badSince := p.time("since")
	until, badUntil := p.time("until")
	return wire.Selector{
		Function: p.Get("function"), Group: p.Get("group"), Status: p.Get("status"), ErrorType: p.Get("error_type"), Cause: p.Get("cause"), Since: since, Until: until,
	}, cmp.Or(badSince, badUntil)
}

// selecting adds a selector's flags to a command.
func (c command) selecting(app string, s wire.Selector) command {
	return c.flags("app", app, "function", s.Function, "group", s.Group, "status", s.Status, "error-type", s.ErrorType, "cause", s.Cause, "since", s.Since, "until", s.Until)
}

// drawn returns a time before which everything on the page has arrived. Calls and messages have theirs in milliseconds.
func (r *request) drawn() time.Time { return r.now.Truncate(time.Millisecond).Add(time.Millisecond) }

// loadWork starts the survey for a page. If the request names no status, it returns a redirect to the most urgent one instead.
func (r *request) loadWork(w *work, app, queue string) (redirect *page, _ error) {
	sel, err := selectorOf(r.params)
	if err != nil {
		return nil, err
	}
	*w = work{App: app, Params: r.params, scopes: r.scopes, drawn: stamp(r.drawn()), back: r.URL.EscapedPath() + r.params.With()}
	w.Query = wire.SurveyQuery{Selector: sel, Queue: queue}
	fetch := func(ctx context.Context) (wire.Survey, error) { return value(r.api.Survey(ctx, app, w.Query)) }
	if sel.Status != "" {
		w.Query.After, w.Query.Before, w.Query.Limit = r.params.Get("after"), r.params.Get("before"), rowsPerPage
		load(r, &w.Survey, fetch)
		if sel.Cause != "" {
			all := wire.SurveyQuery{Selector: w.scope(), Queue: queue}
			load(r, &w.whole, func(ctx context.Context) (wire.Survey, error) { return value(r.api.Survey(ctx, app, all)) })
		}
		return nil, nil
	}
	load(r, &w.Survey, fetch) // after an error, the next page shows it
	r.loading.Wait()
	urgent := []string{"failed", "retrying", "waiting", "running", "succeeded", "waiting"}
	for len(urgent) > 1 && w.Survey.V.Count(urgent[0]) == 0 {
		urgent = urgent[1:]
	}
	return &page{location: r.URL.EscapedPath() + r.params.With("status", urgent[0], "done", r.params.Get("done"))}, nil
}

// finish completes a loaded survey. It returns an error that concerns the request, and not the cluster's state.
func (w *work) finish() error {
	w.Pager = w.Params.pagesAround(w.Survey.V.Previous, w.Survey.V.Next)
	if err := w.Survey.Err; err != nil && statusOf(err) < 500 {
		return err
	}
	return nil
}

// scope returns the filters of the whole page. The status and the cause only choose what it lists.
func (w *work) scope() wire.Selector {
	sel := w.Query.Selector
	sel.Status, sel.Cause = "", ""
	return sel
}

// Totals returns the counts of the page's scope, for its headline and its tabs.
func (w *work) Totals() part[wire.Survey] {
	if w.Query.Selector.Cause != "" {
		return w.whole
	}
	return w.Survey
}

// States returns the tabs.
func (w *work) States() []string {
	if w.Query.Queue != "" {
		return states[:3]
	}
	return states
}

// Status returns the selector's status, which is a state or one of waitFilters.
func (w *work) Status() string { return w.Query.Selector.Status }

// State returns the state of the listed calls.
func (w *work) State() string {
	if slices.Contains(waitFilters, w.Status()) {
		return wire.InvocationWaiting
	}
	return w.Status()
}

// Noun returns what the page lists.
func (w *work) Noun() string {
	if w.Query.Queue != "" {
		return "message"
	}
	return "call"
}

// button leads to an action's dialog.
type button struct{ Label, Link string }

// ofCalls reports whether the page lists calls, which have other actions than messages.
func (w *work) ofCalls() bool {
	return w.Query.Queue == "" || strings.HasPrefix(w.Query.Queue, "async/")
}

// offer returns the button for an action on what the page selects, with changed parameters, if the token may use it.
func (w *work) offer(label, name string, changes ...string) []button {
	path := w.scopes.actionLink(name)
	if path == "" {
		return nil
	}
	if function, ok := strings.CutPrefix(w.Query.Queue, "async/"); ok {
		changes = append(changes, "function", function)
	}
	values := w.Params.with(slices.Concat([]string{"app", w.App, "queue", w.Query.Queue, "drawn", w.drawn, "back", w.back}, changes)...)
	return []button{{label, path + "?" + values.Encode()}}
}

// buttons returns the actions on calls or messages with the listed status. letters says whether failed ones can be retried.
func (w *work) buttons(suffix string, letters bool, changes ...string) (all []button) {
	switch status := w.Status(); {
	case status == "succeeded", status == "cancelled", status == "failed" && !letters:
		return nil
	case status == "failed" && w.ofCalls():
		all = w.offer("Retry"+suffix, "retry", changes...)
	case status == "failed":
		all = w.offer("Retry"+suffix, "redrive", changes...)
	case w.mapping:
		return nil
	case w.ofCalls():
		return w.offer("Cancel"+suffix, "cancel", changes...)
	case status == "running", strings.HasPrefix(w.Query.Queue, "run/"): // executions need their messages
		return nil
	default:
		return w.offer("Delete"+suffix, "delete", changes...)
	}
	return append(all, w.offer("Discard"+suffix, "discard", changes...)...)
}

// Buttons returns the actions on all that the page selects.
func (w *work) Buttons() []button {
	if w.Survey.V.Count(w.Status()) == 0 {
		return nil
	}
	all := w.buttons(" all", w.Survey.V.DeadLetters > 0)
	if w.Status() == "retrying" && w.Query.Queue != "" {
		all = append(w.offer("Retry the queue now", "hasten"), all...)
	}
	return all
}

// CauseButtons returns the actions on one cause.
func (w *work) CauseButtons(c wire.Cause) []button {
	if c.Cause == "" { // it would select all
		return nil
	}
	return w.buttons("", c.DeadLetters > 0, "cause", c.Cause)
}

// ItemButtons returns the actions on one call or message.
func (w *work) ItemButtons(item wire.SurveyItem) []button {
	if item.Cancelling {
		return nil
	}
	return w.buttons("", item.Queue != "", "id", item.ID, "queue", item.Queue, "seq", fmt.Sprint(item.Seq))
}

// Link leads to the page of a call or a message.
func (w *work) Link(item wire.SurveyItem) string {
	if kind, name, _ := strings.Cut(w.Query.Queue, "/"); !w.ofCalls() {
		return link("queues", w.App, kind, name, fmt.Sprint(item.Seq))
	}
	return to(link("calls", w.App), "id", item.ID)
}

// headline sums up the counts, and names their filters.
func (w *work) headline() (title, tone string) {
	found := w.Totals().V
	switch {
	case w.Totals().Err != nil:
		return "The " + w.Noun() + "s cannot be counted.", "bad"
	case found.Counting:
		return "Counting the " + w.Noun() + "s…", ""
	case found.DeadLetters+found.Count("retrying") > 0:
		tone = "warn"
	}
	counted := func(statuses ...string) (parts []string) {
		for _, status := range statuses {
			if n := found.Count(status); n > 0 {
				parts = append(parts, number(n)+" "+status)
			}
		}
		return parts
	}
	parts := counted(states[:3]...)
	filters := describe(w.scope())
	if len(parts) == 0 {
		return fmt.Sprintf("No %s%s in %s is waiting, running or failed.", w.Noun(), filters, cmp.Or(w.Query.Queue, "app "+w.App)), ""
	}
	if reasons := counted(wire.WaitDelayed, wire.WaitRetrying); len(reasons) > 0 {
		parts[0] += " (" + strings.Join(reasons, ", ") + ")"
	}
	if note := retriable(found.DeadLetters, found.Count("failed")); note != "" {
		parts[len(parts)-1] += " (" + note + ")"
	}
	title = strings.Join(parts, ", ") + "."
	if filters != "" {
		title = fmt.Sprintf("The %ss%s: %s", w.Noun(), filters, title)
	}
	return title, tone
}

// retriable says how many of the failed ones can be retried, unless all can. The others have no dead letter, as after a discard.
func retriable(n, failed uint64) string {
	switch {
	case n >= failed:
		return ""
	case n == 0:
		return "none left to retry"
	}
	return number(n) + " left to retry"
}

// isEmpty reports whether the page's scope is known to have no call in any state.
func (w *work) isEmpty() bool {
	totals := w.Totals()
	has := func(state string) bool { return totals.V.Count(state) > 0 }
	return totals.Err == nil && !totals.V.Counting && !slices.ContainsFunc(states, has)
}

// chooseApp returns the apps that the token sees. Unless the request names one, it also returns a redirect to the busiest.
func (r *request) chooseApp() (apps []string, redirect *page, _ error) {
	apps, err := r.apps()
	if err != nil {
		return nil, nil, err
	}
	if app := r.params.Get("app"); app != "" {
		return apps, nil, checkApp(apps, app)
	}
	if len(apps) == 0 {
		return nil, &page{template: "empty", Section: "Calls", Title: "There is no function yet."}, nil
	}
	var queues part[[]queueRow]
	if len(apps) > 1 {
		load(r, &queues, func(ctx context.Context) ([]queueRow, error) { return r.queues(ctx, apps) })
		r.loading.Wait()
	}
	app := apps[0]
	if at := slices.IndexFunc(queues.V, func(q queueRow) bool { return q.Kind == "async" }); at >= 0 {
		app = queues.V[at].App
	}
	return nil, &page{location: r.URL.EscapedPath() + r.params.With("app", app)}, nil
}

func calls(r *request) (*page, error) {
	var d struct {
		Work   work
		Apps   []string
		Groups part[[]groupRow]
		// Held has the queues of calls that something holds back.
		Held   part[[]queueRow]
		Inputs *failedInputs
		// Function is loaded only to tell a mistyped name.
		Function part[wire.Function]
	}
	apps, redirect, err := r.chooseApp()
	app := r.params.Get("app")
	if id := strings.TrimSpace(r.params.Get("call")); id != "" && app != "" && err == nil {
		return &page{location: to(link("calls", app), "id", id)}, nil
	}
	if redirect == nil && err == nil {
		redirect, err = r.loadWork(&d.Work, app, "")
	}
	if redirect != nil || err != nil {
		return redirect, err
	}
	d.Apps = apps
	sel := d.Work.Query.Selector
	load(r, &d.Groups, func(ctx context.Context) ([]groupRow, error) {
		if sel.Group == "" {
			return r.runningMaps(ctx, app)
		}
		rows, _, err := r.groups(ctx, app, wire.GroupQuery{Name: sel.Group})
		return rows, err
	})
	load(r, &d.Held, func(ctx context.Context) ([]queueRow, error) { return r.queues(ctx, []string{app}) })
	if sel.Function != "" {
		load(r, &d.Function, func(ctx context.Context) (wire.Function, error) { return value(r.api.Function(ctx, app, sel.Function)) })
	}
	r.loading.Wait()
	function := sel.Function
	ofMap := sel.Group != "" && len(d.Groups.V) == 1 && d.Groups.V[0].Map != nil
	if ofMap {
		function = d.Groups.V[0].Map.Function
	}
	noneWaits := !d.Work.Totals().V.Counting && d.Work.Totals().V.Count("ready") == 0
	d.Held.V = slices.DeleteFunc(d.Held.V, func(q queueRow) bool {
		unrelated := q.Kind != "async" || noneWaits || function != "" && q.Name != function
		return unrelated || q.Ready == 0 || q.Remedy() == ""
	})
	p := &page{template: "calls", Section: "Calls", Command: covey("invocation list --async").selecting(app, sel), Data: &d}
	p.Title, p.Tone = d.Work.headline()
	if sel.Group != "" && len(d.Groups.V) == 1 {
		g := d.Groups.V[0]
		d.Inputs = g.failedInputs(r.params)
		d.Work.mapping = g.Mapping()
		switch {
		case !g.exists() && d.Work.isEmpty():
			p.Title, p.Tone = fmt.Sprintf("App %s has no group “%s”.", app, visible(sel.Group)), "warn"
			d.Groups.V = nil
		case ofMap || g.Mixed():
			p.Title = g.headline()
			p.Command = covey("invocation count").flags("app", app, "group", sel.Group) + "; " + p.Command
			if g.Failures > 0 {
				p.Tone = "warn"
			}
		}
	}
	if err := d.Function.Err; err != nil && statusOf(err) < 500 && d.Work.isEmpty() {
		p.Title, p.Tone = fmt.Sprintf("App %s has no function “%s”.", app, visible(sel.Function)), "warn"
	}
	return p, d.Work.finish()
}
