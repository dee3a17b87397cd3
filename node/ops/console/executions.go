package console

import (
	"context"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

func executions(r *request) (*page, error) {
	d := struct {
		App   string
		Query wire.ExecutionQuery
		Page  part[wire.Executions]
		Pager pager
	}{App: r.PathValue("app"), Query: wire.ExecutionQuery{
		Function: r.PathValue("name"), Status: r.params.Get("status"), Group: r.params.Get("group"),
		Prefix: strings.TrimSpace(r.params.Get("prefix")), Marker: r.params.Get("after"), Limit: rowsPerPage,
	}}
	load(r, &d.Page, func(ctx context.Context) (wire.Executions, error) {
		found, err := value(r.api.Executions(ctx, d.App, d.Query))
		if err == nil && len(found.Items) == 0 { // executions may outlast their function
			_, err = r.api.Function(ctx, d.App, d.Query.Function)
		}
		return found, err
	})
	r.loading.Wait()
	d.Pager = r.params.pagesUpTo(d.Page.V.Next)
	name := d.App + "/" + d.Query.Function
	shows := covey("execution list", name).flags("status", d.Query.Status, "group", d.Query.Group, "prefix", d.Query.Prefix, "marker", d.Query.Marker, "limit", rowsPerPage)
	return &page{template: "executions", Section: "Functions", Title: "Executions of " + name + describe(wire.Selector{Group: d.Query.Group}), Command: shows, Data: &d}, d.Page.Err
}

func execution(r *request) (*page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*partTimeout)
	defer cancel()
	x, err := r.api.Execution(ctx, r.PathValue("app"), r.PathValue("execution"), wire.ExecutionQuery{Function: r.PathValue("name"), Marker: r.Form.Get("marker"), Limit: 200})
	if err != nil {
		return nil, err
	}
	shows := covey("execution show", x.App+"/"+x.Function).flags("marker", r.params.Get("marker")).operand(x.Name)
	p := &page{template: "execution", Section: "Functions", Tone: statusTone(x.Status), Command: shows, Data: x}
	switch {
	case !x.Ended.IsZero():
		p.Title = fmt.Sprintf("%s %s after %s.", x.Name, strings.ReplaceAll(x.Status, "_", " "), duration(x.Ended.Sub(x.Started)))
	case x.Status == "running" && x.Failures > 0:
		p.Title = fmt.Sprintf("%s is retrying after %s.", x.Name, plural(x.Failures, "failed invocation"))
		p.Tone = "warn"
	case x.Status == "running" && len(x.Waiting) > 0:
		p.Title = x.Name + " is waiting."
	default:
		p.Title = x.Name + " is " + x.Status + "."
	}
	return p, nil
}

// statusTone returns the class for the status of an execution or an operation.
func statusTone(status string) string {
	return map[string]string{"failed": "bad", "timed_out": "bad", "stopped": "warn", "pausing": "warn", "paused": "warn"}[status]
}
