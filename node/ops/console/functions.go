package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

func functions(r *request) (*page, error) {
	var d struct {
		Traffic   traffic
		All       part[[]wire.Function]
		Triggers  part[[]wire.Trigger]
		Functions []*functionRow
		Search    string
		Pager     pager
	}
	d.Traffic.load(r, "", "")
	load(r, &d.All, r.api.BriefFunctions)
	load(r, &d.Triggers, func(ctx context.Context) ([]wire.Trigger, error) { return r.api.Triggers(ctx, "", "") })
	r.loading.Wait()
	d.Functions = d.Traffic.rank(d.All.V)
	p := &page{template: "functions", Section: "Functions", Title: plural(len(d.Functions), "function"), Data: &d}
	if failing := slices.DeleteFunc(slices.Clone(d.Functions), func(f *functionRow) bool { return f.Failing == 0 }); len(failing) > 0 {
		p.Title = fmt.Sprintf("%s, %d failing", p.Title, len(failing))
		p.Tone = "bad"
	}
	apps := map[string]bool{}
	for _, f := range d.All.V {
		apps[f.App] = true
	}
	p.Command = "covey function list --all; " + covey("invocation stats").flags("since", d.Traffic.Range).inEach(slices.Sorted(maps.Keys(apps)))
	if d.Search = r.params.Get("search"); d.Search != "" {
		r.addAddresses(d.Functions, d.Triggers.V)
		d.Functions = slices.DeleteFunc(d.Functions, func(f *functionRow) bool { return !f.matches(d.Search) })
		p.Title += fmt.Sprintf("; the search finds %d", len(d.Functions))
	}
	d.Functions, d.Pager = pageOf(r.params, d.Functions)
	r.addAddresses(d.Functions, d.Triggers.V)
	return p, d.All.Err
}

// versionRow is a version with its traffic.
type versionRow struct {
	wire.Version
	Traffic wire.HistoryRow
	// Share is its percentage of the calls to "live".
	Share float64
}

// shownLines is how many of the latest matches a page has of a log.
const shownLines = 100

// logQuery reads the form above a function's log.
func logQuery(p params, app, name string) (wire.LogQuery, error) {
	since, badFrom := p.time("from")
	until, badTo := p.time("to")
	if !until.IsZero() {
		until = until.Add(time.Minute) // the form has no seconds
	}
	before, badBefore := p.time("before")
	return wire.LogQuery{
		App: app, Function: name, RequestID: p.Get("request"), Text: p.Get("search"), Level: p.Get("level"), Since: since, Until: cmp.Or(before, until), Tail: shownLines,
	}, cmp.Or(badFrom, badTo, badBefore)
}

// tab is a part of a function's page.
type tab struct{ Name, Label string }

// functionData is what a function's page shows. Only the parts of its tab are loaded.
type functionData struct {
	// Name is the one in the page's address. If it is a task's, the calls, the logs and the triggers are only that task's.
	Name string
	// Tasks is for the overview.
	Tasks    []setting.Row
	Tab      string
	Traffic  traffic
	Function *functionRow
	All      part[[]wire.Version]
	Triggers part[[]wire.Trigger]
	Scan     part[wire.Scan]
	Logs     part[logPage]
	Jobs     part[wire.Invocations]
	Requests part[wire.Requests]
	Versions []versionRow
	Settings []setting.Row
	// Queues are those that feed the function, and Failed its latest failed executions.
	Queues part[[]queueRow]
	Failed part[wire.Executions]
	// Canary has the two versions of a split, or is empty. Their traffic is that of Split, which begins at SplitSince.
	Canary     []versionRow
	Split      part[wire.History]
	SplitSince time.Time
	Pager      pager
}

// Tabs returns all of them. The first is the default.
func (*functionData) Tabs() []tab {
	return []tab{
		{"overview", "Overview"},
		{"logs", "Logs"},
		{"requests", "Requests"},
		{"versions", "Versions"},
		{"triggers", "Triggers"},
		{"settings", "Settings"},
		{"test", "Test"},
	}
}

// loadTab starts to fetch what only the chosen tab shows, and returns the command that shows the same.
func (d *functionData) loadTab(r *request, f *wire.Function) command {
	d.Tab = r.params.Get("tab")
	if !slices.ContainsFunc(d.Tabs(), func(t tab) bool { return t.Name == d.Tab }) {
		d.Tab = d.Tabs()[0].Name
	}
	name := f.App + "/" + d.Name
	switch d.Tab {
	case "overview":
		if f.Current != nil {
			d.Tasks = slices.DeleteFunc(appconfig.DescribeTasks(f.Current.Tasks), func(task setting.Row) bool { return !slices.Contains(f.Names(d.Name), task.Label) })
		}
		if f.Current.IsJob(d.Name) {
			load(r, &d.Jobs, func(ctx context.Context) (wire.Invocations, error) {
				return value(r.api.Invocations(ctx, wire.InvocationQuery{App: f.App, Function: d.Name, Running: true}))
			})
		}
		if f.Current != nil && f.Current.Spec.Durable {
			load(r, &d.Failed, func(ctx context.Context) (wire.Executions, error) {
				return value(r.api.Executions(ctx, f.App, wire.ExecutionQuery{Function: f.Name, Status: "failed", Limit: overviewRows}))
			})
		}
		return covey("function show", name) + "; " + covey("invocation stats", name).flags("since", d.Traffic.Range)
	case "logs":
		var q wire.LogQuery
		if q, d.Logs.Err = logQuery(r.params, f.App, d.Name); d.Logs.Err == nil {
			r.logs(&d.Logs, q)
		}
		return covey("logs", name).flags("request-id", q.RequestID, "contains", q.Text, "level", q.Level, "since", q.Since, "until", q.Until, "tail", q.Tail)
	case "requests":
		q := wire.RequestQuery{App: f.App, Function: d.Name, Status: r.params.Get("status"), Path: r.params.Get("path"), Marker: r.params.Get("after"), Limit: rowsPerPage}
		load(r, &d.Requests, func(ctx context.Context) (wire.Requests, error) { return value(r.api.Requests(ctx, q)) })
		return covey("invocation list", name).flags("status", q.Status, "path", q.Path, "limit", q.Limit)
	case "triggers":
		return covey("trigger list").flags("app", f.App, "function", d.Name)
	case "settings":
		if f.Current != nil {
			d.Settings = appconfig.Describe(&f.Current.Spec)
		}
		load(r, &d.Scan, func(ctx context.Context) (wire.Scan, error) { return value(r.api.Scan(ctx, f.App, f.Name, f.Live)) })
	}
	return covey("function show", name)
}

func function(r *request) (*page, error) {
	app := r.PathValue("app")
	name := r.PathValue("name")
	f, err := r.api.Function(r.Context(), app, name)
	if err != nil {
		return nil, err
	}
	d := functionData{Name: name}
	d.Traffic.load(r, app, name)
	load(r, &d.All, func(ctx context.Context) ([]wire.Version, error) { return r.api.Versions(ctx, app, name) })
	load(r, &d.Triggers, func(ctx context.Context) ([]wire.Trigger, error) { return r.api.Triggers(ctx, app, name) })
	load(r, &d.Queues, func(ctx context.Context) ([]queueRow, error) {
		all, err := r.queues(ctx, []string{app})
		return slices.DeleteFunc(all, func(q queueRow) bool { return !slices.Contains(f.Names(name), q.Function) }), err
	})
	live := liveAlias(*f)
	if live.Other != 0 {
		d.SplitSince = slices.MaxFunc([]time.Time{live.Updated, r.now.Add(-24 * time.Hour)}, time.Time.Compare).Truncate(time.Minute)
		load(r, &d.Split, func(ctx context.Context) (wire.History, error) {
			return value(r.api.History(ctx, wire.HistoryQuery{App: app, Function: name, Since: d.SplitSince}))
		})
	}
	shows := d.loadTab(r, f)
	r.loading.Wait()

	rows := d.Traffic.rank([]wire.Function{*f})
	r.addAddresses(rows, d.Triggers.V)
	d.Function = rows[0]
	slices.SortFunc(d.All.V, func(a, b wire.Version) int { return cmp.Compare(b.Number, a.Number) })
	for _, v := range d.All.V {
		row := versionRow{Version: v, Traffic: rowOf(d.Traffic.Versions.V, v.Number)}
		row.Share = 100 * map[uint64]float64{live.Other: live.OtherWeight, live.Version: 1 - live.OtherWeight}[v.Number]
		d.Traffic.mark(v.Created, fmt.Sprint("version ", v.Number))
		d.Versions = append(d.Versions, row)
		if live.Other != 0 && (v.Number == live.Other || v.Number == live.Version) {
			row.Traffic = rowOf(d.Split.V, v.Number)
			d.Canary = append(d.Canary, row)
		}
	}
	if d.Tab == "requests" {
		d.Pager = r.params.pagesUpTo(d.Requests.V.Next)
	} else {
		d.Versions, d.Pager = pageOf(r.params, d.Versions)
	}
	p := &page{template: "function", Section: "Functions", Command: shows, Data: &d}
	p.Title, p.Tone = d.headline(live)
	return p, nil
}

// rowOf returns a version's row in the history of its function.
func rowOf(h wire.History, version uint64) (row wire.HistoryRow) {
	if at := slices.IndexFunc(h.Rows, func(r wire.HistoryRow) bool { return r.Version == version }); at >= 0 {
		row = h.Rows[at]
	}
	return row
}

// Selects returns the name that selects the page's background calls. It is empty for a function with tasks, whose calls have their names.
func (d *functionData) Selects() string {
	if d.Name == d.Function.Name && len(d.Function.Tasks) > 0 {
		return ""
	}
	return d.Name
}

// SpecOf returns the settings of a version, or nil if they are missing.
func (d *functionData) SpecOf(version uint64) *wire.FunctionSpec {
	if at := slices.IndexFunc(d.All.V, func(v wire.Version) bool { return v.Number == version }); at >= 0 {
		return &d.All.V[at].Spec
	}
	return nil
}

// headline says the most urgent thing about the function.
func (d *functionData) headline(live wire.Alias) (title, tone string) {
	f := d.Function
	switch {
	case d.Name != f.Name:
		return fmt.Sprintf("%s/%s is a task of %s, which runs version %d.", f.App, d.Name, f.Name, f.Live), ""
	case f.Failing != 0:
		return fmt.Sprintf("Version %d of %s is failing.", f.Failing, f), "bad"
	case len(d.Queues.V) > 0 && d.Queues.V[0].Dead > 0 && d.Queues.V[0].Kind == "run":
		return d.Queues.V[0].failures(), "warn"
	case live.Other == 0:
		return fmt.Sprintf("%s runs version %d.", f, f.Live), ""
	}
	title = fmt.Sprintf("%s runs version %d, and sends %s of its calls to version %d.", f, f.Live, share(live.OtherWeight), live.Other)
	if slices.ContainsFunc(d.Canary, func(v versionRow) bool { return v.Number == live.Other && v.Traffic.Errors > 0 }) {
		tone = "warn"
	}
	return title, tone
}

// triggerSource says what a trigger reacts to, with the words of the manifest.
func triggerSource(t wire.Trigger) string {
	if t.Async {
		return "background calls"
	}
	for _, source := range [][2]string{
		{"route", t.Route},
		{"schedule", t.Schedule},
		{"queue", t.Queue},
		{"topic", t.Topic},
		{"bus", t.Bus},
		{"stream", t.Stream},
		{"bucket", t.Bucket},
		{"table", t.Table},
		{"kafka", t.Kafka},
		{"jetstream", t.Jetstream},
		{"postgres", t.Postgres},
	} {
		if source[1] != "" {
			return source[0] + " " + source[1]
		}
	}
	return ""
}

// address is where a route serves a function. Link is empty unless a browser can open it as it is.
type address struct{ Text, Link string }

// addAddresses gives each function the addresses of its routes.
func (r *request) addAddresses(functions []*functionRow, triggers []wire.Trigger) {
	byFunction := map[string][]wire.Trigger{}
	for _, t := range triggers {
		name, _, _ := strings.Cut(t.App+"/"+t.Function, ":")
		byFunction[name] = append(byFunction[name], t)
	}
	host := net.JoinHostPort((&url.URL{Host: r.Host}).Hostname(), r.console.cfg.APIPort)
	if sender.Of(r.Request).Proxied() { // a proxy serves routes on the default port, not on the node's
		host = strings.TrimSuffix(host, ":"+r.console.cfg.APIPort)
	}
	for _, f := range functions {
		f.Addresses = addresses(host, byFunction[f.String()])
	}
}

// addresses lists the routes on their domains, or else on host.
func addresses(host string, triggers []wire.Trigger) (all []address) {
	for _, t := range triggers {
		if t.Route == "" {
			continue
		}
		method, path, _ := strings.Cut(t.Route, "/") // $default has neither
		method = strings.TrimPrefix(method, "$default")
		if strings.HasPrefix(path, "{") && strings.HasSuffix(path, "*}") {
			path = ""
		}
		hosts := t.Domains
		if len(hosts) == 0 {
			hosts = []string{host + "/app/" + t.App}
		}
		for _, host := range hosts {
			a := address{Text: method + host + "/" + path}
			takesGET := method == "" || method == "GET "
			if t.Auth == "public" && takesGET && !strings.ContainsAny(a.Text, "{*") {
				a.Link = "//" + host + "/" + path
			}
			all = append(all, a)
		}
	}
	return all
}

// logPage has the latest lines that match a query.
type logPage struct {
	Lines []wire.LogLine
	// Earlier leads to the lines before them, if there are any.
	Earlier string
	// OfOneCall means that the lines need no links to their calls.
	OfOneCall bool
}

func (r *request) logs(into *part[logPage], query wire.LogQuery) {
	load(r, into, func(ctx context.Context) (p logPage, _ error) {
		p.OfOneCall = query.RequestID != ""
		query.Tail++
		for line, err := range r.api.Logs(ctx, query) {
			if err != nil {
				return p, err
			}
			p.Lines = append(p.Lines, line)
		}
		if len(p.Lines) == query.Tail {
			oldest := p.Lines[0]
			p.Lines = p.Lines[1:]
			p.Earlier = to(link("functions", oldest.App, oldest.Function), "tab", "logs", "request", query.RequestID, "search", query.Text, "level", query.Level,
				"from", r.params.Get("from"), "to", r.params.Get("to"), "before", stamp(oldest.Time))
		}
		return p, nil
	})
}

func testCall(r *request) (*page, error) {
	call := &client.Call{App: r.PathValue("app"), Function: r.PathValue("name"), Body: []byte(r.PostForm.Get("payload"))}
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	reply, err := r.api.Invoke(ctx, call)
	if e, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, client.ErrFunction) {
		return &page{location: link("invocations", e.RequestID)}, nil
	} else if err != nil {
		return nil, err
	}
	p := &page{template: "reply", Section: "Functions", Data: map[string]any{"Call": call, "Reply": reply, "Body": contentOf(reply.Body, 0, "")}}
	p.Title = fmt.Sprintf("%s/%s responded with status %d.", call.App, call.Function, reply.Status)
	p.Command = covey("invoke", call.App+"/"+call.Function).flags("data", string(call.Body))
	if reply.Status >= http.StatusInternalServerError {
		p.Tone = "bad"
	} else if reply.Status >= http.StatusBadRequest {
		p.Tone = "warn"
	}
	return p, nil
}

// span is a bar of the waterfall. X and Width are percentages of the call's duration.
type span struct {
	wire.Step
	X, Width string
}

func invocation(r *request) (*page, error) {
	app, id := r.params.Get("app"), r.PathValue("id")
	record, err := r.api.ExplainIn(r.Context(), app, id)
	if function := r.params.Get("function"); function != "" && errors.Is(err, client.ErrNotFound) { // a log line outlasts the record of its call
		if _, err := r.findCall(r.Context(), app, id); err == nil {
			return &page{location: to(link("calls", app), "id", id)}, nil
		}
		return &page{location: to(link("functions", app, function), "tab", "logs", "request", id)}, nil
	} else if err != nil {
		return nil, err
	}
	d := struct {
		*wire.Record
		Nodes part[[]wire.NodeStatus]
		Logs  part[logPage]
		Spans []span
	}{Record: record}
	load(r, &d.Nodes, r.api.Nodes)
	r.logs(&d.Logs, wire.LogQuery{App: record.App, Function: record.Function, RequestID: record.RequestID, Tail: 200})
	r.loading.Wait()
	var at wire.Duration
	for i, a := range record.Attempts {
		for _, n := range d.Nodes.V {
			if n.ID == a.Node {
				record.Attempts[i].Node = n.Name
			}
		}
		if i == len(record.Attempts)-1 && len(a.Steps) == 0 {
			a.Steps = []wire.Step{{Name: "attempt", Took: a.Took}}
		} else if i < len(record.Attempts)-1 {
			continue // the last attempt's first step includes it
		}
		for _, step := range a.Steps {
			d.Spans = append(d.Spans, span{step, percent(int64(at), int64(record.Took)), percent(int64(max(step.Took, record.Took/300)), int64(record.Took))})
			at += step.Took
		}
	}
	p := &page{template: "invocation", Section: "Functions", Data: &d}
	p.Command = covey("invocation show").flags("app", record.App).operand(record.RequestID)
	p.Title = fmt.Sprintf("A call of %s/%s took %s.", record.App, record.Function, duration(record.Took))
	if record.Error != "" {
		p.Title = fmt.Sprintf("A call of %s/%s failed after %s.", record.App, record.Function, duration(record.Took))
		p.Tone = "bad"
	}
	return p, nil
}
