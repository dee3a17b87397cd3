package format

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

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
}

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
	Created        int64          `json:"ApproximateCreationDateTime"`
	Keys           map[string]any `json:"Keys"`
	NewImage       map[string]any `json:"NewImage,omitempty"`
	OldImage       map[string]any `json:"OldImage,omitempty"`
	SequenceNumber string         `json:"SequenceNumber"`
	SizeBytes      int            `json:"SizeBytes"`
	StreamViewType string         `json:"StreamViewType"`
}

// keyAttribute is the attribute that holds an item's key.
const keyAttribute = "key"

// DynamoDB encodes table changes as a DynamoDB Streams event. The item's key becomes
// the attribute "key". If the value is a JSON object, its fields become attributes. Any
// other value becomes the attribute "value".
func DynamoDB(changes []Change) ([]byte, error) {
	return encodeRecords(changes, func(c Change) dynamoRecord {
		r := dynamoRecord{
			EventID: c.ID, EventName: "MODIFY", EventVersion: "1.1", EventSource: "aws:dynamodb", AWSRegion: arn.Region,
			EventSourceARN: arn.New("dynamodb", "table/"+c.Table+"/stream/changes"),
			Change: dynamoChange{
				Created: c.Time.Unix(), Keys: map[string]any{keyAttribute: map[string]any{"S": c.Key}},
				NewImage: item(c.Key, c.New), OldImage: item(c.Key, c.Old),
				SequenceNumber: strconv.FormatUint(c.Sequence, 10), SizeBytes: len(c.Key) + len(c.Old) + len(c.New),
				StreamViewType: "NEW_AND_OLD_IMAGES",
			},
		}
		switch {
		case c.New == nil:
			r.EventName = "REMOVE"
		case c.Old == nil:
			r.EventName = "INSERT"
		}
		if c.Expired {
			r.UserIdentity = &dynamoIdentity{Type: "Service", PrincipalID: "dynamodb.amazonaws.com"}
		}
		return r
	})
}

// item returns a value as the attributes of an item, or nil if there is none.
func item(key string, value []byte) map[string]any {
	if value == nil {
		return nil
	}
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
