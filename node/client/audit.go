package client

import (
	"cmp"
	"context"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// Audit returns the newest audit records that match, fetching as many pages as q.Limit needs.
func (c *Client) Audit(ctx context.Context, q wire.AuditQuery) (*wire.AuditRecords, error) {
	values := url.Values{}
	setString(values, "app", q.App)
	setString(values, "actor", q.Actor)
	setString(values, "object", q.Object)
	setString(values, "contains", q.Text)
	setString(values, "outcome", q.Outcome)
	setTime(values, "since", q.Since)
	setTime(values, "until", q.Until)
	return gather(cmp.Or(q.Limit, All), func(before string, size int) (*wire.AuditRecords, error) {
		setCount(values, "limit", size)
		setString(values, "before", numberOr(before, q.Before))
		return get[wire.AuditRecords](ctx, c, withQuery("/v1/audit", values))
	}, func(earlier, page *wire.AuditRecords) { page.Items = append(earlier.Items, page.Items...) })
}
