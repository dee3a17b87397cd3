package trigger

import (
	"encoding/json"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/store"
)

// changeOf reads what a record of a bucket or a table tells; nil for other messages.
func changeOf(m *eventspb.Message) *eventspb.Change {
	if m.GetContentType() != store.ChangeType {
		return nil
	}
	c := new(eventspb.Change)
	if proto.Unmarshal(m.GetBody(), c) != nil {
		return nil
	}
	return c
}

// what is the word for a change in a trigger's definition.
func what(c *eventspb.Change) string {
	if c.GetNew() == nil {
		return "removed"
	}
	return "created"
}

// objectOf reads the change of an object.
func objectOf(trigger, bucket string, m *eventspb.Message, c *eventspb.Change) format.Object {
	o := format.Object{
		Bucket: bucket, Key: c.GetKey(), Time: time.UnixMilli(m.GetTimeUnixMs()), Trigger: trigger, RequestID: m.GetId(),
		Event: "ObjectRemoved:Delete", Revision: c.GetOld().GetRevision(),
	}
	if c.GetExpired() {
		o.Event = "LifecycleExpiration:Delete"
	}
	if c.GetNew() == nil {
		return o
	}
	object := new(eventspb.Object)
	if proto.Unmarshal(c.GetNew().GetValue(), object) != nil {
		object.Reset() // the rest of the event still holds
	}
	o.Event, o.Revision = "ObjectCreated:"+object.GetOrigin(), c.GetNew().GetRevision()
	o.Size, o.ETag = object.GetBytes(), object.GetEtag()
	return o
}

// objectDetail is an object's change as EventBridge tells it.
func objectDetail(o format.Object) any {
	object := map[string]any{"key": o.Key, "sequencer": o.Revision}
	if !strings.HasPrefix(o.Event, "ObjectRemoved") {
		object["size"], object["etag"] = o.Size, o.ETag
	}
	return map[string]any{"bucket": map[string]string{"name": o.Bucket}, "object": object, "reason": o.Event}
}

// rowOf reads the change of a table's item.
func rowOf(table string, m *eventspb.Message, c *eventspb.Change) format.Change {
	r := format.Change{
		ID: m.GetId(), Table: table, Key: c.GetKey(), Time: time.UnixMilli(m.GetTimeUnixMs()), Expired: c.GetExpired(),
		Revision: max(c.GetNew().GetRevision(), c.GetOld().GetRevision()),
	}
	if c.GetOld() != nil {
		r.Old = append([]byte{}, c.GetOld().GetValue()...)
	}
	if c.GetNew() != nil {
		r.New = append([]byte{}, c.GetNew().GetValue()...)
	}
	return r
}

// rowDetail is a change to a table as patterns and plain functions see it.
func rowDetail(r format.Change) any {
	d := map[string]any{"table": r.Table, "key": r.Key, "revision": r.Revision}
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

// value shows a content as what it is: JSON, or text.
func value(content []byte) any {
	if json.Valid(content) {
		return json.RawMessage(content)
	}
	return string(content)
}
