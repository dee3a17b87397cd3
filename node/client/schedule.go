package client

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// DeleteSchedule deletes the function's schedule with a key. It returns [ErrNotFound] if there is none.
func (c *Client) DeleteSchedule(ctx context.Context, app, name, key string) error {
	req := &request{method: http.MethodDelete, path: appPath(app, "functions", name, "schedules") + "?key=" + url.QueryEscape(key), idempotent: true}
	err := c.fetchWith(ctx, req, nil, nil)
	if req.repeated && errors.Is(err, ErrNotFound) { // the attempt whose answer was lost may have deleted it
		return nil
	}
	return err
}

// Schedules returns a page of the schedules that programs have made for a function. It needs the invoke scope.
func (c *Client) Schedules(ctx context.Context, app, name, marker string, limit int) (*wire.Schedules, error) {
	return c.schedulePage(ctx, appPath(app, "functions", name, "schedules"), marker, limit)
}

// AppSchedules is like Schedules for all functions, but omits the payloads and attributes. It needs the read scope.
func (c *Client) AppSchedules(ctx context.Context, app, marker string, limit int) (*wire.Schedules, error) {
	return c.schedulePage(ctx, appPath(app, "schedules"), marker, limit)
}

// SchedulePages yields up to limit schedules of a function, or of the whole app if name is empty.
func (c *Client) SchedulePages(ctx context.Context, app, name string, limit int) iter.Seq2[*wire.Schedules, error] {
	return Pages(limit, func(marker string, size int) (*wire.Schedules, error) {
		if name == "" {
			return c.AppSchedules(ctx, app, marker, size)
		}
		return c.Schedules(ctx, app, name, marker, size)
	})
}

func (c *Client) schedulePage(ctx context.Context, path, marker string, limit int) (*wire.Schedules, error) {
	query := url.Values{}
	setString(query, "marker", marker)
	setCount(query, "limit", limit)
	return get[wire.Schedules](ctx, c, path+"?"+query.Encode())
}
