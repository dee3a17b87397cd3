package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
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
	}
	d.Traffic.load(r, "", "")
	load(r, &d.All, func(ctx context.Context) ([]wire.Function, error) { return r.api.Functions(ctx, "") })
	load(r, &d.Triggers, func(ctx context.Context) ([]wire.Trigger, error) { return r.api.Triggers(ctx, "", "") })
	r.loading.Wait()
	d.Functions = d.Traffic.rank(d.All.V)
	r.addAddresses(d.Functions, d.Triggers.V)
	p := &page{template: "functions", Section: "Functions", Command: "covey invocation stats", Title: plural(len(d.Functions), "function"), Data: &d}
	if failing := slices.DeleteFunc(slices.Clone(d.Functions), func(f *functionRow) bool { return f.Failing == 0 }); len(failing) > 0 {
		p.Title = fmt.Sprintf("%s, %d failing", p.Title, len(failing))
		p.Tone = "bad"
	}
	d.Search = r.Form.Get("search")
	d.Functions = slices.DeleteFunc(d.Functions, func(f *functionRow) bool { return !f.matches(d.Search) })
	return p, d.All.Err
}

// versionRow is a version with its traffic.
type versionRow struct {
	wire.Version
	Traffic wire.HistoryRow
	// Share is its percentage of the calls to "live".
	Share float64
}

// logFilter holds the fields of the form above a function's log. From and To are in UTC, and may be empty.
type logFilter struct{ Search, Level, From, To string }

// shownLines is how many of the latest matches a function's page has.
const shownLines = 100

func (f logFilter) query(app, function string) (wire.LogQuery, error) {
	since, badFrom := formTime(f.From)
	until, badTo := formTime(f.To)
	if !until.IsZero() {
		until = until.Add(time.Minute) // the form has no seconds
	}
	query := wire.LogQuery{App: app, Function: function, Text: f.Search, Level: f.Level, Since: since, Until: until, Tail: shownLines}
	return query, cmp.Or(badFrom, badTo)
}

// formTime reads an input of the type datetime-local.
func formTime(text string) (time.Time, error) {
	t, err := time.Parse("2006-01-02T15:04", text)
	if err != nil && text != "" {
		return t, fmt.Errorf("%.40q is not a time such as 2026-12-24T18:00", text)
	}
	return t, nil
}

// tab is a part of a function's page.
type tab struct{ Name, Label string }

// functionData is what a function's page shows. Only the parts of its tab are loaded.
type functionData struct {
	Tab      string
	Traffic  traffic
	Function *functionRow
	All      part[[]wire.Version]
	Triggers part[[]wire.Trigger]
	Scan     part[wire.Scan]
	Logs     part[[]wire.LogLine]
	Jobs     part[wire.Invocations]
	Requests part[wire.Requests]
	Versions []versionRow
	Settings []setting.Row
	// Status, Path and LogFilter are the reader's filters.
	Status, Path string
	LogFilter    logFilter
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

// loadTab starts to fetch what only the chosen tab shows.
func (d *functionData) loadTab(r *request, f *wire.Function) {
	d.Tab = r.Form.Get("tab")
	if !slices.ContainsFunc(d.Tabs(), func(t tab) bool { return t.Name == d.Tab }) {
		d.Tab = d.Tabs()[0].Name
	}
	switch d.Tab {
	case "overview":
		if f.Current != nil && f.Current.Spec.Job {
			load(r, &d.Jobs, func(ctx context.Context) (wire.Invocations, error) {
				return value(r.api.Invocations(ctx, wire.InvocationQuery{App: f.App, Function: f.Name, Running: true}))
			})
		}
	case "logs":
		d.LogFilter = logFilter{Search: r.Form.Get("search"), Level: r.Form.Get("level"), From: r.Form.Get("from"), To: r.Form.Get("to")}
		var query wire.LogQuery
		if query, d.Logs.Err = d.LogFilter.query(f.App, f.Name); d.Logs.Err == nil {
			r.logs(&d.Logs, query)
		}
	case "requests":
		d.Status = r.Form.Get("status")
		d.Path = r.Form.Get("path")
		load(r, &d.Requests, func(ctx context.Context) (wire.Requests, error) {
			return value(r.api.Requests(ctx, wire.RequestQuery{App: f.App, Function: f.Name, Status: d.Status, Path: cmp.Or(d.Path, "/"), Limit: 50}))
		})
	case "settings":
		if f.Current != nil {
			d.Settings = appconfig.Describe(&f.Current.Spec)
		}
		load(r, &d.Scan, func(ctx context.Context) (wire.Scan, error) { return value(r.api.Scan(ctx, f.App, f.Name, f.Live)) })
	}
}

func function(r *request) (*page, error) {
	app := r.PathValue("app")
	name := r.PathValue("name")
	f, err := r.api.Function(r.Context(), app, name)
	if err != nil {
		return nil, err
	}
	var d functionData
	d.Traffic.load(r, app, name)
	load(r, &d.All, func(ctx context.Context) ([]wire.Version, error) { return r.api.Versions(ctx, app, name) })
	load(r, &d.Triggers, func(ctx context.Context) ([]wire.Trigger, error) { return r.api.Triggers(ctx, app, name) })
	d.loadTab(r, f)
	r.loading.Wait()

	rows := d.Traffic.rank([]wire.Function{*f})
	r.addAddresses(rows, d.Triggers.V)
	d.Function = rows[0]
	slices.SortFunc(d.All.V, func(a, b wire.Version) int { return cmp.Compare(b.Number, a.Number) })
	for _, v := range d.All.V {
		row := versionRow{Version: v}
		for _, t := range d.Traffic.Versions.V.Rows {
			if t.Version == v.Number {
				row.Traffic = t
			}
		}
		for _, a := range f.Aliases {
			if a.Name == "live" {
				row.Share = 100 * map[uint64]float64{a.Other: a.OtherWeight, a.Version: 1 - a.OtherWeight}[v.Number]
			}
		}
		d.Traffic.mark(v.Created, fmt.Sprint("version ", v.Number))
		if len(d.Versions) < 10 || len(v.Aliases) > 0 {
			d.Versions = append(d.Versions, row)
		}
	}
	p := &page{template: "function", Section: "Functions", Command: "covey function show " + d.Function.String(), Data: &d}
	p.Title = fmt.Sprintf("%s runs version %d.", d.Function, f.Live)
	if d.Function.Failing != 0 {
		p.Title = fmt.Sprintf("Version %d of %s is failing.", d.Function.Failing, d.Function)
		p.Tone = "bad"
	}
	return p, nil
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
	host := net.JoinHostPort((&url.URL{Host: r.Host}).Hostname(), r.apiPort)
	if sender.Of(r.Request).Proxied() { // a proxy serves routes on the default port, not on the node's
		host = strings.TrimSuffix(host, ":"+r.apiPort)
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
	return first(all, overviewRows)
}

func (r *request) logs(into *part[[]wire.LogLine], query wire.LogQuery) {
	load(r, into, func(ctx context.Context) (lines []wire.LogLine, _ error) {
		for line, err := range r.api.Logs(ctx, query) {
			if err != nil {
				return lines, err
			}
			lines = append(lines, line)
		}
		return lines, nil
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
	return &page{template: "reply", Section: "Functions", Title: fmt.Sprintf("%s/%s responded.", call.App, call.Function), Data: map[string]any{
		"Call": call, "Reply": reply, "Body": fmt.Sprintf("%.65536s", reply.Body), "Size": int64(len(reply.Body)),
	}}, nil
}

// span is a bar of the waterfall. X and Width are percentages of the call's duration.
type span struct {
	wire.Step
	X, Width string
}

func invocation(r *request) (*page, error) {
	record, err := r.api.ExplainIn(r.Context(), r.Form.Get("app"), r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	d := struct {
		*wire.Record
		Nodes part[[]wire.NodeStatus]
		Logs  part[[]wire.LogLine]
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
	if word().MatchString(record.RequestID) { // the caller chose it
		p.Command = "covey invocation show " + record.RequestID
	}
	p.Title = fmt.Sprintf("A call of %s/%s took %s.", record.App, record.Function, duration(record.Took))
	if record.Error != "" {
		p.Title = fmt.Sprintf("A call of %s/%s failed after %s.", record.App, record.Function, duration(record.Took))
		p.Tone = "bad"
	}
	return p, nil
}
