package format

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/table/attribute"
)

// DocumentChange is a change to a table, as an event of Firestore.
type DocumentChange struct {
	Change
	Project string
	// Event is written, created, updated or deleted.
	Event string
	// KeyNames lists the key attributes of a typed table, the partition key first.
	KeyNames []string
	// OldTime is when the old value was written.
	OldTime time.Time
	// JSON selects the encoding that functions of the first generation expect, instead of protobuf.
	JSON bool
}

// document is Firestore's Document. Its fields hold what encoding/json decodes with UseNumber, and []byte.
type document struct {
	name    string
	fields  map[string]any
	written time.Time
}

// Firestore is like PubSub for a table's change. Its data is a
// google.events.cloud.firestore.v1.DocumentEventData. It fails for an item that is nested too deeply.
func Firestore(c DocumentChange) (e cloudevent.Event, err error) {
	database := "projects/" + c.Project + "/databases/(default)"
	path := c.Table + "/" + c.documentID()
	before, after := c.documents(database + "/documents/" + path)
	for _, d := range []*document{before, after} {
		if d != nil && !fitsDepth(d.fields, 0) {
			return e, fmt.Errorf("item %.200q has more than %d levels, which Google's libraries cannot decode; use the format raw", path, attribute.MaxDepth)
		}
	}
	var mask []string
	if before != nil && after != nil {
		mask = changedFields("", before.fields, after.fields)
	}
	e = cloudevent.Event{
		ID: c.ID, Time: c.Time, Type: "google.cloud.firestore.document.v1." + c.Event,
		Source: "//firestore.googleapis.com/" + database, Subject: "documents/" + path,
		Extensions: map[string]string{"project": c.Project, "location": "local", "database": "(default)", "namespace": "(default)", "document": path},
	}
	if c.JSON {
		updateMask := map[string]any{}
		if mask != nil {
			updateMask["fieldPaths"] = mask
		}
		return withData(e, map[string]any{"value": after.json(), "oldValue": before.json(), "updateMask": updateMask})
	}
	e.DataContentType = "application/protobuf"
	e.Data = before.appendTo(after.appendTo(nil, 1), 2)
	if mask != nil {
		var paths []byte
		for _, path := range mask {
			paths = appendBytes(paths, 1, []byte(path))
		}
		e.Data = appendBytes(e.Data, 3, paths)
	}
	return e, nil
}

// documentID returns the path below the collection. Google's libraries insist that collections and
// documents alternate, so a key keeps its slashes only if it has that form, as ann/orders/7 does.
func (c DocumentChange) documentID() string {
	id := strings.ToValidUTF8(c.Key, "\uFFFD")
	if c.Typed != nil {
		keys := c.Typed.Keys.Plain()
		parts := make([]string, len(c.KeyNames))
		for i, name := range c.KeyNames {
			format := "%s"
			if _, binary := keys[name].([]byte); binary {
				format = "%x"
			}
			parts[i] = fmt.Sprintf(format, keys[name])
		}
		id = strings.Join(parts, "|")
	}
	if segments := strings.Split(id, "/"); len(segments)%2 == 0 || slices.Contains(segments, "") {
		return strings.ReplaceAll(id, "/", "%2F")
	}
	return id
}

// documents returns the item before and after the change. Each is nil if the item did not exist.
func (c DocumentChange) documents(name string) (before, after *document) {
	fields := func(plain []byte, typed func(*TypedChange) attribute.Item) map[string]any {
		if c.Typed == nil {
			return plainFields(plain)
		}
		if item := typed(c.Typed); item != nil {
			return item.Plain()
		}
		return c.Typed.Keys.Plain() // the table's events omit this image
	}
	if c.EventName() != "INSERT" {
		before = &document{name, fields(c.Old, func(t *TypedChange) attribute.Item { return t.Old }), c.OldTime}
	}
	if c.EventName() != "REMOVE" {
		after = &document{name, fields(c.New, func(t *TypedChange) attribute.Item { return t.New }), c.Time}
	}
	return before, after
}

// plainFields returns the fields of a JSON object. Any other value becomes the field "value", as in DynamoDB's format.
func plainFields(value []byte) map[string]any {
	if fields, ok := object(value); ok {
		return fields
	}
	if utf8.Valid(value) {
		return map[string]any{"value": string(value)}
	}
	return map[string]any{"value": value}
}

func fitsDepth(v any, depth int) bool {
	var children []any
	switch v := v.(type) {
	case []any:
		children = v
	case map[string]any:
		children = slices.Collect(maps.Values(v))
	}
	return depth <= attribute.MaxDepth && !slices.ContainsFunc(children, func(child any) bool { return !fitsDepth(child, depth+1) })
}

var simpleField = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// maxMapPath limits the path of a map whose fields a mask lists. Each of them repeats it.
const maxMapPath = 256

// changedFields returns the sorted paths of the fields that differ. It descends into maps, up to maxMapPath.
func changedFields(prefix string, before, after map[string]any) (paths []string) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		old, had := before[name]
		current, has := after[name]
		if !simpleField.MatchString(name) {
			name = "`" + strings.ReplaceAll(strings.ReplaceAll(name, `\`, `\\`), "`", "\\`") + "`"
		}
		oldMap, wasMap := old.(map[string]any)
		currentMap, isMap := current.(map[string]any)
		if wasMap && isMap && len(prefix)+len(name) <= maxMapPath {
			paths = append(paths, changedFields(prefix+name+".", oldMap, currentMap)...)
		} else if had != has || !reflect.DeepEqual(old, current) {
			paths = append(paths, prefix+name)
		}
	}
	return paths
}

// json returns the document in protobuf's JSON mapping. The first generation gets an empty object for none.
func (d *document) json() map[string]any {
	if d == nil {
		return map[string]any{}
	}
	at := timestamp(d.written) // a table does not know when an item was created
	return map[string]any{"name": d.name, "fields": jsonFields(d.fields), "createTime": at, "updateTime": at}
}

func jsonFields(fields map[string]any) map[string]any {
	out := make(map[string]any, len(fields))
	for name, v := range fields {
		out[name] = jsonValue(v)
	}
	return out
}

func jsonValue(v any) map[string]any {
	switch v := v.(type) {
	case bool:
		return map[string]any{"booleanValue": v}
	case string:
		return map[string]any{"stringValue": v}
	case []byte:
		return map[string]any{"bytesValue": v}
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return map[string]any{"integerValue": strconv.FormatInt(i, 10)}
		}
		return map[string]any{"doubleValue": double(v)}
	case []any:
		values := make([]any, len(v))
		for i, element := range v {
			values[i] = jsonValue(element)
		}
		return map[string]any{"arrayValue": map[string]any{"values": values}}
	case map[string]any:
		return map[string]any{"mapValue": map[string]any{"fields": jsonFields(v)}}
	}
	return map[string]any{"nullValue": nil}
}

// double returns the nearest finite number.
func double(n json.Number) float64 {
	f, _ := n.Float64() // out of range, it is infinite
	return max(-math.MaxFloat64, min(f, math.MaxFloat64))
}

// appendTo appends the document, if there is one, as a field of a protobuf message. The field
// numbers here and below are those of google/events/cloud/firestore/v1/data.proto.
func (d *document) appendTo(b []byte, field protowire.Number) []byte {
	if d == nil {
		return b
	}
	at := appendVarint(appendVarint(nil, 1, uint64(d.written.Unix())), 2, uint64(d.written.Nanosecond()))
	message := appendFields(appendBytes(nil, 1, []byte(d.name)), 2, d.fields)
	return appendBytes(b, field, appendBytes(appendBytes(message, 3, at), 4, at))
}

func appendFields(b []byte, field protowire.Number, fields map[string]any) []byte {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		b = appendBytes(b, field, appendBytes(appendBytes(nil, 1, []byte(name)), 2, protoValue(fields[name])))
	}
	return b
}

func protoValue(v any) []byte {
	switch v := v.(type) {
	case bool:
		return appendVarint(nil, 1, protowire.EncodeBool(v))
	case string:
		return appendBytes(nil, 17, []byte(v))
	case []byte:
		return appendBytes(nil, 18, v)
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return appendVarint(nil, 2, uint64(i))
		}
		return protowire.AppendFixed64(protowire.AppendTag(nil, 3, protowire.Fixed64Type), math.Float64bits(double(v)))
	case []any:
		var values []byte
		for _, element := range v {
			values = appendBytes(values, 1, protoValue(element))
		}
		return appendBytes(nil, 9, values)
	case map[string]any:
		return appendBytes(nil, 6, appendFields(nil, 1, v))
	}
	return appendVarint(nil, 11, 0) // null
}

func appendBytes(b []byte, field protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
}

func appendVarint(b []byte, field protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}
