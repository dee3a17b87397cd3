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
	}{App: r.PathValue("app"), Query: wire.ExecutionQuery{Function: r.PathValue("name"), Status: r.Form.Get("status"), Marker: r.Form.Get("marker"), Limit: 50}}
	load(r, &d.Page, func(ctx context.Context) (wire.Executions, error) {
		return value(r.api.Executions(ctx, d.App, d.Query))
	})
	r.loading.Wait()
	if d.Page.Err != nil {
		return nil, d.Page.Err
	}
	name := d.App + "/" + d.Query.Function
	p := &page{template: "executions", Section: "Functions", Title: "Executions of " + name, Data: &d}
	if word().MatchString(d.App) && word().MatchString(d.Query.Function) {
		p.Command = "covey execution list " + name
	}
	return p, nil
}

func execution(r *request) (*page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*partTimeout)
	defer cancel()
	x, err := r.api.Execution(ctx, r.PathValue("app"), r.PathValue("execution"), wire.ExecutionQuery{Function: r.PathValue("name"), Marker: r.Form.Get("marker"), Limit: 200})
	if err != nil {
		return nil, err
	}
	p := &page{template: "execution", Section: "Functions", Tone: statusTone(x.Status), Command: fmt.Sprintf("covey execution show %s/%s %s", x.App, x.Function, x.Name), Data: x}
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
