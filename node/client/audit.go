package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/covey-dev/covey/node/client/wire"
)

// Audit returns the newest audit records that match, fetching as many pages as q.Limit needs.
func (c *Client) Audit(ctx context.Context, q wire.AuditQuery) (*wire.AuditRecords, error) {
	values := url.Values{}
	setString(values, "app", q.App)
	setString(values, "actor", q.Actor)
	setString(values, "object", q.Object)
	setString(values, "outcome", q.Outcome)
	setTime(values, "since", q.Since)
	setTime(values, "until", q.Until)
	all := &wire.AuditRecords{Items: []wire.AuditRecord{}}
	for {
		size := wire.MaxAuditPage
		if q.Limit > 0 {
			size = min(size, q.Limit-len(all.Items))
		}
		values.Set("limit", strconv.Itoa(size))
		values.Set("before", strconv.FormatUint(q.Before, 10))
		var page wire.AuditRecords
		if err := c.fetch(ctx, http.MethodGet, withQuery("/v1/audit", values), nil, &page, true); err != nil {
			return nil, err
		}
		all.Items = append(all.Items, page.Items...)
		all.More = page.More
		if !page.More || len(page.Items) == 0 || len(all.Items) == q.Limit {
			return all, nil
		}
		q.Before = page.Items[len(page.Items)-1].Seq
	}
}
