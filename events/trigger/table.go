package trigger

import (
	"cmp"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/setting"
)

// tableKind emits an event with the old and new value for each change to an item.
func tableKind() Kind {
	return Kind{
		Name:       "table",
		Summary:    "key-value items with a change feed",
		Example:    "users",
		Subscribes: true,
		source:     tableSettings,
		trigger:    changeSettings,
		content: changeContent(func(t resolved, d *eventspb.Delivery, c *eventspb.Change) any {
			return rowDetail(rowOf(t, d, c))
		}),
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.DynamoDB(each(t, batch, func(t resolved, d *eventspb.Delivery) format.Change {
				return rowOf(t, d, changeOf(d.GetMessage()))
			}))
		},
		lambdaID: sequenceNumber,
	}
}

func tableSettings(s *clusterpb.Source) setting.List {
	return append(retention("5m")(s),
		setting.Setting{Name: "itemTTL", Value: duration(&s.TtlMs), Max: 3650 * setting.Day, Help: "lifetime of items that are written without a TTL"})
}

// rowOf decodes a table item change.
func rowOf(t resolved, d *eventspb.Delivery, c *eventspb.Change) format.Change {
	m := d.GetMessage()
	r := format.Change{
		ID: m.GetId(), Table: t.sourceName(), Key: c.GetKey(), Time: time.UnixMilli(m.GetTimeUnixMs()), Expired: c.GetExpired(),
		Sequence: format.MessageOf(d).Position,
		// A deletion uses up a revision, so this sorts before the key's next write too.
		Revision: cmp.Or(c.GetNew().GetRevision(), c.GetOld().GetRevision()+1),
	}
	if c.GetOld() != nil {
		r.Old = append([]byte{}, c.GetOld().GetValue()...)
	}
	if c.GetNew() != nil {
		r.New = append([]byte{}, c.GetNew().GetValue()...)
	}
	return r
}

// rowDetail returns a table change in the form used for patterns and raw payloads.
func rowDetail(r format.Change) any {
	d := map[string]any{"table": r.Table, "key": r.Key, "revision": r.Revision, "sequence": r.Sequence}
	if r.Old != nil {
		d["old"] = value(r.Old)
	}
	if r.New != nil {
		d["new"] = value(r.New)
	}
	if r.Expired {
		d["expired"] = true
	}
	return d
}
