package trigger

import (
	"cmp"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/table/typed"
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
		trigger:    tableTriggerSettings,
		validate:   checkFirestore,
		content: changeContent(func(t resolved, d *eventspb.Delivery, c *eventspb.Change) any {
			return rowDetail(rowOf(t, d, c))
		}),
		lambda: func(t resolved, batch []*eventspb.Delivery) ([]byte, error) {
			return format.DynamoDB(each(t, batch, func(t resolved, d *eventspb.Delivery) format.Change {
				return rowOf(t, d, changeOf(d.GetMessage()))
			}))
		},
		lambdaID: sequenceNumber,
		google:   firestoreEvent,
		envelope: func(t resolved, d *eventspb.Delivery) ([]byte, error) {
			return format.DynamoDBForKinesis(rowOf(t, d, changeOf(d.GetMessage())))
		},
	}
}

func tableTriggerSettings(t *clusterpb.Trigger) setting.List {
	return append(changeSettings(t), envelopeSetting(t), setting.Setting{
		Name: "firestore", Value: &t.DocumentEvent, Choices: []string{anyWrite, "created", "updated", "deleted"},
		Help: "type of Firestore event to match, and to send in the format google; written matches all changes",
	})
}

func tableSettings(s *clusterpb.Source) setting.List {
	var images []string
	for _, i := range typed.AllImages() {
		images = append(images, string(i))
	}
	return append(retention("5m")(s), setting.List{
		{Name: "itemTTL", Value: duration(&s.TtlMs), Max: 3650 * setting.Day, Help: "lifetime of items that are written without a TTL"},
		{Name: "key", Value: &s.Key, Help: "partition key and optional sort key of a typed table, each as NAME, NAME:number or NAME:binary"},
		{
			Name: "indexes", Value: (*setting.JSON)(&s.Indexes), Validate: checkIndexes,
			Help: "secondary indexes of a typed table, by name; each has the field key, and optionally the fields local and include",
		},
		{Name: "expires", Value: &s.Expires, Max: typed.MaxName, Help: "attribute that holds the date when an item of a typed table expires, in seconds since 1970"},
		{Name: "images", Value: &s.Images, Choices: images, Help: "what a typed table's events contain: the item before and after the change (the default), one of the two, or only its keys"},
	}...)
}

func checkIndexes(text string) error {
	_, err := typed.ParseIndexes(text)
	return err
}

// normalizeTable checks the rules that involve several settings of a table, and writes equal ones alike.
func normalizeTable(s *clusterpb.Source) error {
	if !typed.Is(s) {
		if s.GetIndexes()+s.GetExpires()+s.GetImages() != "" {
			return errors.New("indexes, expires and images need a typed table; set key too, as in key: [id]")
		}
		return nil
	}
	if s.GetTtlMs() > 0 {
		return errors.New("itemTTL does not apply to a typed table; name an attribute in expires")
	}
	d, err := typed.DefinitionOf(s)
	if err == nil {
		d.CopyTo(s)
	}
	return err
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
	if source := t.changedTable(c); typed.Is(source) {
		r.Typed = TypedChange(source, c)
		return r
	}
	if c.GetOld() != nil {
		r.Old = append([]byte{}, c.GetOld().GetValue()...)
	}
	if c.GetNew() != nil {
		r.New = append([]byte{}, c.GetNew().GetValue()...)
	}
	return r
}

// changedTable returns the table that a change is from, or nil. The trigger may have moved to another since.
func (t resolved) changedTable(c *eventspb.Change) *clusterpb.Source {
	key, _ := parseSourceKey(c.GetKeyspace())
	return t.view().Source(key)
}

// keyOf returns a message's key as functions see it. For a typed table that is the item's key as JSON,
// because the stored one is a hash with control characters.
func (t resolved) keyOf(m *eventspb.Message) string {
	c := t.ownChange(m)
	if c == nil || !typed.Is(t.changedTable(c)) {
		return m.GetKey()
	}
	text, _ := json.Marshal(TypedChange(t.changedTable(c), c).Keys.Plain()) // a key has only text, numbers and bytes
	return string(text)
}

// TypedChange decodes a change of a typed table. Package typed has written its items, and the store
// has verified the bytes, so they always decode.
func TypedChange(source *clusterpb.Source, c *eventspb.Change) *format.TypedChange {
	key, _ := typed.ParseKey(source.GetKey())
	before, _ := typed.Decode(c.GetOld())
	after, _ := typed.Decode(c.GetNew())
	change := &format.TypedChange{Created: before == nil, Removed: after == nil, Keys: key.Of(before)}
	if after != nil {
		change.Keys = key.Of(after)
	}
	images := cmp.Or(typed.Images(source.GetImages()), typed.BothImages)
	change.ViewType = images.ViewType()
	if images == typed.BothImages || images == typed.OldImage {
		change.Old = before
	}
	if images == typed.BothImages || images == typed.NewImage {
		change.New = after
	}
	return change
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
	if c := r.Typed; c != nil {
		d["key"] = c.Keys.Plain()
		d["change"] = strings.ToLower(r.EventName())
		if c.Old != nil {
			d["old"] = c.Old.Plain()
		}
		if c.New != nil {
			d["new"] = c.New.Plain()
		}
	}
	if r.Expired {
		d["expired"] = true
	}
	return d
}
