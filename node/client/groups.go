package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// Group returns the counts of a group's calls and messages.
func (c *Client) Group(ctx context.Context, app, group string) (*wire.Group, error) {
	return c.WatchGroup(ctx, app, group, func(*wire.Group) bool { return false })
}

// WaitGroup returns a group's counts as soon as none of its calls waits or runs. After its first answer it outlasts
// outages, until ctx is done.
func (c *Client) WaitGroup(ctx context.Context, app, group string) (*wire.Group, error) {
	return c.WatchGroup(ctx, app, group, func(*wire.Group) bool { return true })
}

// WatchGroup is WaitGroup, but passes the counts of an unfinished group to goOn: at once, and then at least every
// 30 seconds. If goOn returns false, it returns those counts.
func (c *Client) WatchGroup(ctx context.Context, app, group string, goOn func(*wire.Group) bool) (*wire.Group, error) {
	if err := wire.CheckGroup(group); err != nil { // a path could not carry it
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	const brief = "?wait=1ms" // only a wait covers the calls that are still in an outbox
	return follow(ctx, c, appPath(app, "groups", group), brief, url.Values{}, func(g *wire.Group) bool { return !g.Done() && goOn(g) })
}

// CancelInvocations cancels the waiting and running calls that a selector matches, and returns their number. The
// selector must not be empty. After an error, some may be cancelled; repeat it for the rest.
func (c *Client) CancelInvocations(ctx context.Context, app string, in wire.Selector) (int, error) {
	var out wire.Affected
	err := c.fetchWith(ctx, &request{method: http.MethodPost, path: appPath(app, "invocations", "cancel"), idempotent: true, longPoll: true}, in, &out)
	return out.Affected, err
}

// DeleteInvocations deletes the results of the finished calls that a selector matches, and returns their number. Dead
// letters stay. The selector must not be empty.
func (c *Client) DeleteInvocations(ctx context.Context, app string, in wire.Selector) (int, error) {
	var out wire.Affected
	err := c.fetchWith(ctx, &request{method: http.MethodPost, path: appPath(app, "invocations", "delete"), idempotent: true, longPoll: true}, in, &out)
	return out.Affected, err
}

// RedriveInvocations gives the failed calls that a selector matches new attempts, and returns their number.
func (c *Client) RedriveInvocations(ctx context.Context, app string, in wire.Selector) (int, error) {
	var out wire.Affected
	err := c.fetchWith(ctx, &request{method: http.MethodPost, path: appPath(app, "invocations", "redrive"), longPoll: true}, in, &out)
	return out.Affected, err
}
