package client

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync"

	"github.com/covey-dev/covey/node/client/wire"
)

// Executions returns up to q.Limit of an app's durable executions, newest first. Without a limit it returns
// one page, which is quick, but may be short or empty if few executions match.
func (c *Client) Executions(ctx context.Context, app string, q wire.ExecutionQuery) (*wire.Executions, error) {
	fetch := c.executionPage(ctx, app, q)
	if q.Limit == 0 {
		return fetch("", 0)
	}
	return gather(q.Limit, fetch, func(earlier, page *wire.Executions) {
		page.Items = append(earlier.Items, page.Items...)
		page.Callers = earlier.Callers
	})
}

func (c *Client) executionPage(ctx context.Context, app string, q wire.ExecutionQuery) func(string, int) (*wire.Executions, error) {
	return func(marker string, size int) (*wire.Executions, error) {
		query := url.Values{
			"function": {q.Function}, "status": {q.Status}, "version": {fmt.Sprint(q.Version)}, "open": {fmt.Sprint(q.Open)},
			"marker": {cmp.Or(marker, q.Marker)}, "max": {fmt.Sprint(size)},
		}
		setString(query, "prefix", q.Prefix)
		setString(query, "group", q.Group)
		return get[wire.Executions](ctx, c, appPath(app, "executions")+"?"+query.Encode())
	}
}

// EachExecution calls do for every execution that matches q, newest first and for up to 16 at once. An
// error of do does not spare the others. It returns how many calls succeeded, and the first error with a count.
func (c *Client) EachExecution(ctx context.Context, app string, q wire.ExecutionQuery, do func(wire.Execution) error) (done int, _ error) {
	var first error
	failed := 0
	const atOnce = 16
	fetch := c.executionPage(ctx, app, q)
	for page, err := range Pages(All, func(marker string, _ int) (*wire.Executions, error) { return fetch(marker, atOnce) }) {
		if err != nil {
			return done, err
		}
		errs := make([]error, len(page.Items))
		var calls sync.WaitGroup
		for i, x := range page.Items {
			calls.Go(func() { errs[i] = do(x) })
		}
		calls.Wait()
		for _, err := range errs {
			if err == nil {
				done++
				continue
			}
			failed++
			if first == nil {
				first = err
			}
		}
	}
	if first != nil {
		return done, fmt.Errorf("%d of %d failed, for example: %w", failed, failed+done, first)
	}
	return done, nil
}

// Execution describes an execution of q.Function. q.Marker and q.Limit select the events of its timeline.
func (c *Client) Execution(ctx context.Context, app, name string, q wire.ExecutionQuery) (*wire.ExecutionDetail, error) {
	all, err := gather(cmp.Or(q.Limit, defaultLimit), func(marker string, size int) (timelinePage, error) {
		query := url.Values{"marker": {cmp.Or(marker, q.Marker)}, "max": {fmt.Sprint(size)}}
		x, err := get[wire.ExecutionDetail](ctx, c, appPath(app, "executions", q.Function, name)+"?"+query.Encode())
		return timelinePage{x, size}, err
	}, func(later, page timelinePage) { // the pages go back in time
		later.Timeline = append(page.Timeline, later.Timeline...)
		later.Earlier = page.Earlier
		*page.ExecutionDetail = *later.ExecutionDetail
	})
	return all.ExecutionDetail, err
}

// timelinePage counts events as the node does. One entry of a timeline may stand for several.
type timelinePage struct {
	*wire.ExecutionDetail
	events int
}

func (p timelinePage) Len() int       { return p.events }
func (p timelinePage) Cursor() string { return p.Earlier }

// DeleteFunctionWithExecutions deletes a function, optionally with its triggers, and stops its open executions.
func (c *Client) DeleteFunctionWithExecutions(ctx context.Context, app, name string, triggers bool) error {
	return c.fetch(ctx, http.MethodDelete, fmt.Sprintf("%s?executions=true&triggers=%t", functionPath(app, name), triggers), nil, nil, true)
}

// DeleteAppWithExecutions deletes an app, and stops its open executions.
func (c *Client) DeleteAppWithExecutions(ctx context.Context, app string) error {
	return c.fetch(ctx, http.MethodDelete, "/v1/apps/"+url.PathEscape(app)+"?executions=true", nil, nil, true)
}
