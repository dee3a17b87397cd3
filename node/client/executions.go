package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// Executions returns a page of an app's durable executions, newest first.
func (c *Client) Executions(ctx context.Context, app string, q wire.ExecutionQuery) (*wire.Executions, error) {
	var out wire.Executions
	query := url.Values{"function": {q.Function}, "status": {q.Status}, "open": {fmt.Sprint(q.Open)}, "marker": {q.Marker}, "max": {fmt.Sprint(q.Limit)}}
	return &out, c.fetch(ctx, http.MethodGet, appPath(app, "executions")+"?"+query.Encode(), nil, &out, true)
}

// Execution describes an execution of q.Function. q.Marker and q.Limit select the events of its timeline.
func (c *Client) Execution(ctx context.Context, app, name string, q wire.ExecutionQuery) (*wire.ExecutionDetail, error) {
	var out wire.ExecutionDetail
	query := url.Values{"marker": {q.Marker}, "max": {fmt.Sprint(q.Limit)}}
	return &out, c.fetch(ctx, http.MethodGet, appPath(app, "executions", q.Function, name)+"?"+query.Encode(), nil, &out, true)
}

// DeleteFunctionWithExecutions deletes a function, optionally with its triggers, and stops its open executions.
func (c *Client) DeleteFunctionWithExecutions(ctx context.Context, app, name string, triggers bool) error {
	return c.fetch(ctx, http.MethodDelete, fmt.Sprintf("%s?executions=true&triggers=%t", functionPath(app, name), triggers), nil, nil, true)
}

// DeleteAppWithExecutions deletes an app, and stops its open executions.
func (c *Client) DeleteAppWithExecutions(ctx context.Context, app string) error {
	return c.fetch(ctx, http.MethodDelete, "/v1/apps/"+url.PathEscape(app)+"?executions=true", nil, nil, true)
}
