package format

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/internal/arn"
)

// Change is a change to one table item. Old is nil for an insert, and New is nil for a
// delete.
type Change struct {
	ID       string
	Table    string
	Key      string
	Old, New []byte
	Revision uint64 // increases with each change to the key
	Sequence uint64 // increases with each change to the table
	Time     time.Time
	Expired  bool // deleted because its TTL expired
	// Typed takes the place of Key, Old and New if the table is typed.
	Typed *TypedChange
}

// TypedChange is a change to an item of a typed table. Old and New are also nil if ViewType omits them.
type TypedChange struct {
	Keys, Old, New   attribute.Item
	Created, Removed bool
	ViewType         string
}

// EventName returns INSERT, MODIFY or REMOVE.
func (c Change) EventName() string {
	created := c.Old == nil
	removed := c.New == nil
	if c.Typed != nil {
		created = c.Typed.Created
		removed = c.Typed.Removed
	}
	switch {
	case removed:
		return "REMOVE"
	case created:
		return "INSERT"
	}
	return "MODIFY"
}

// StreamARN returns the ARN of a table's changes.
func StreamARN(table string) string { return arn.New("dynamodb", "table/"+table+"/stream/changes") }

type dynamoRecord struct {
	EventID        string          `json:"eventID"`
	EventName      string          `json:"eventName"`
	EventVersion   string          `json:"eventVersion"`
	EventSource    string          `json:"eventSource"`
	AWSRegion      string          `json:"awsRegion"`
	EventSourceARN string          `json:"eventSourceARN"`
	UserIdentity   *dynamoIdentity `json:"userIdentity,omitempty"`
	Change         dynamoChange    `json:"dynamodb"`
}

type dynamoIdentity struct {
	Type        string `json:"type"`
	PrincipalID string `json:"principalId"`
}

type dynamoChange struct {
	Created        int64  `json:"ApproximateCreationDateTime"`
	Keys           any    `json:"Keys"`
	NewImage       any    `json:"NewImage,omitempty"`
	OldImage       any    `json:"OldImage,omitempty"`
	SequenceNumber string `json:"SequenceNumber,omitempty"`
	SizeBytes      int    `json:"SizeBytes"`
	StreamViewType string `json:"StreamViewType,omitempty"`
}

// keyAttribute is the attribute that holds an item's key.
const keyAttribute = "key"

// DynamoDB encodes table changes as a DynamoDB Streams event.
func DynamoDB(changes []Change) ([]byte, error) { return encodeRecords(changes, newDynamoRecord) }

// DynamoDBForKinesis encodes a change as the data of the record that DynamoDB puts into a Kinesis stream.
func DynamoDBForKinesis(c Change) ([]byte, error) {
	r := newDynamoRecord(c)
	r.Change.Created = c.Time.UnixMilli()
	r.Change.SequenceNumber = ""
	r.Change.StreamViewType = ""
	return encode(map[string]any{
		"awsRegion": r.AWSRegion, "eventID": r.EventID, "eventName": r.EventName, "eventSource": r.EventSource,
		"userIdentity": r.UserIdentity, "recordFormat": "application/json", "tableName": c.Table, "dynamodb": r.Change,
	})
}

func newDynamoRecord(c Change) dynamoRecord {
	r := dynamoRecord{
		EventID: c.ID, EventName: c.EventName(), EventVersion: "1.1", EventSource: "aws:dynamodb", AWSRegion: arn.Region,
		EventSourceARN: StreamARN(c.Table),
		Change:         dynamoChange{Created: c.Time.Unix(), SequenceNumber: strconv.FormatUint(c.Sequence, 10)},
	}
	if c.Typed != nil {
		r.Change.setTyped(c.Typed)
	} else {
		r.Change.setPlain(c)
	}
	if c.Expired {
		r.UserIdentity = &dynamoIdentity{Type: "Service", PrincipalID: "dynamodb.amazonaws.com"}
	}
	return r
}

func (d *dynamoChange) setTyped(c *TypedChange) {
	d.Keys = c.Keys
	d.SizeBytes = c.Keys.Size() + c.Old.Size() + c.New.Size()
	d.StreamViewType = c.ViewType
	if c.Old != nil {
		d.OldImage = c.Old
	}
	if c.New != nil {
		d.NewImage = c.New
	}
}

// setPlain gives attributes to an item that has none. Its key becomes the attribute "key". If the
// value is a JSON object, its fields become attributes. Any other value becomes the attribute "value".
func (d *dynamoChange) setPlain(c Change) {
	d.Keys = map[string]any{keyAttribute: map[string]any{"S": c.Key}}
	d.SizeBytes = len(c.Key) + len(c.Old) + len(c.New)
	d.StreamViewType = "NEW_AND_OLD_IMAGES"
	if c.Old != nil {
		d.OldImage = item(c.Key, c.Old)
	}
	if c.New != nil {
		d.NewImage = item(c.Key, c.New)
	}
}

// item returns a value as the attributes of an item.
func item(key string, value []byte) map[string]any {
	attributes := map[string]any{}
	if fields, ok := object(value); ok {
		for name, v := range fields {
			attributes[name] = json.RawMessage(appendAttribute(nil, v))
		}
	} else if utf8.Valid(value) {
		attributes["value"] = map[string]any{"S": string(value)}
	} else {
		attributes["value"] = map[string]any{"B": value}
	}
	attributes[keyAttribute] = map[string]any{"S": key}
	return attributes
}

// object decodes a JSON object without losing numeric precision.
func object(data []byte) (map[string]any, bool) {
	if !json.Valid(data) {
		return nil, false
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.UseNumber()
	var fields map[string]any
	return fields, dec.Decode(&fields) == nil && fields != nil
}

// appendAttribute appends a decoded JSON value in DynamoDB's type-tagged form. A map for each value
// would take 200 times the memory of the item, for a whole batch at once.
func appendAttribute(b []byte, v any) []byte {
	quote := func(s string) []byte {
		quoted, _ := encode(s) // strings always encode
		return quoted
	}
	switch v := v.(type) {
	case nil:
		b = append(b, `{"NULL":true`...)
	case bool:
		b = strconv.AppendBool(append(b, `{"BOOL":`...), v)
	case json.Number:
		b = append(b, `{"N":"`+v+`"`...)
	case string:
		b = append(append(b, `{"S":`...), quote(v)...)
	case []any:
		b = append(b, `{"L":[`...)
		for _, element := range v {
			b = append(appendAttribute(b, element), ',')
		}
		b = append(bytes.TrimSuffix(b, []byte(",")), ']')
	case map[string]any:
		b = append(b, `{"M":{`...)
		for _, name := range slices.Sorted(maps.Keys(v)) {
			b = append(appendAttribute(append(append(b, quote(name)...), ':'), v[name]), ',')
		}
		b = append(bytes.TrimSuffix(b, []byte(",")), '}')
	}
	return append(b, '}')
}
