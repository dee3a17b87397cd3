package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// appPath returns a path under an app, escaping each part.
func appPath(app string, parts ...string) string {
	path := "/v1/apps/" + url.PathEscape(app)
	for _, part := range parts {
		path += "/" + url.PathEscape(part)
	}
	return path
}

// ifMatch makes a change conditional on a revision; 0 leaves it unconditional.
func ifMatch(revision uint64) []string {
	if revision == 0 {
		return nil
	}
	return []string{"If-Match", strconv.Quote(strconv.FormatUint(revision, 10))}
}

// create sends a PUT that replaces nothing.
func (c *Client) create(ctx context.Context, path string, in, out any) error {
	return c.fetch(ctx, http.MethodPut, path, in, out, true, "If-None-Match", "*")
}

// CreateSource is like [Client.PutSource], but returns [ErrConflict] if the source exists.
func (c *Client) CreateSource(ctx context.Context, app, kind, name string, in wire.SourceSpec) (*wire.Source, error) {
	var out wire.Source
	return &out, c.create(ctx, appPath(app, "sources", kind, name), in, &out)
}

// CreateTrigger is like [Client.PutTrigger], but returns [ErrConflict] if the trigger exists.
func (c *Client) CreateTrigger(ctx context.Context, app, name string, in wire.TriggerSpec) (*wire.Trigger, error) {
	var out wire.Trigger
	return &out, c.create(ctx, appPath(app, "triggers", name), in, &out)
}

// CreateConnection is like [Client.PutConnection], but returns [ErrConflict] if the connection exists.
func (c *Client) CreateConnection(ctx context.Context, app, name string, in wire.ConnectionSpec) error {
	return c.create(ctx, appPath(app, "connections", name), in, nil)
}

// Sources lists the sources of an app, or of all apps if app is empty; an empty kind
// means all kinds.
func (c *Client) Sources(ctx context.Context, app, kind string) ([]wire.Source, error) {
	path := "/v1/sources"
	if app != "" {
		path = appPath(app, "sources")
	}
	values := url.Values{}
	setString(values, "kind", kind)
	return list[wire.Source](ctx, c, withQuery(path, values))
}

// DeleteSource deletes a source and its data. If the source has triggers, it deletes
// them too when triggers is set, and otherwise returns [ErrConflict].
func (c *Client) DeleteSource(ctx context.Context, app, kind, name string, triggers bool) error {
	return c.fetch(ctx, http.MethodDelete, appPath(app, "sources", kind, name)+cascadeQuery(triggers), nil, nil, true)
}

// cascadeQuery returns the query that also deletes dependent triggers.
func cascadeQuery(triggers bool) string {
	if triggers {
		return "?triggers=true"
	}
	return ""
}

// Triggers lists the triggers of an app, or of all apps if app is empty; an empty
// function means all functions.
func (c *Client) Triggers(ctx context.Context, app, function string) ([]wire.Trigger, error) {
	path := "/v1/triggers"
	if app != "" {
		path = appPath(app, "triggers")
	}
	values := url.Values{}
	setString(values, "function", function)
	return list[wire.Trigger](ctx, c, withQuery(path, values))
}

// Replay redelivers the source's retained events to a trigger, starting at since. The
// zero time replays everything.
func (c *Client) Replay(ctx context.Context, app, name string, since time.Time) error {
	in := wire.ReplayRequest{From: "all"}
	if !since.IsZero() {
		in.From = since.UTC().Format(time.RFC3339Nano)
	}
	return c.fetch(ctx, http.MethodPost, appPath(app, "triggers", name, "replay"), in, nil, true)
}

// DeleteTrigger deletes a trigger and its backlog.
func (c *Client) DeleteTrigger(ctx context.Context, app, name string) error {
	return c.fetch(ctx, http.MethodDelete, appPath(app, "triggers", name), nil, nil, true)
}
