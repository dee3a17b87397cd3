package format

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"
)

// Change is a change to one key of a table. Old is nil if the key is new, New if
// it is gone.
type Change struct {
	ID       string
	Table    string
	Key      string
	Old, New []byte
	Revision uint64
	Time     time.Time
	Expired  bool // removed because its time was over, not by anybody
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
	Created        float64        `json:"ApproximateCreationDateTime"`
	Keys           map[string]any `json:"Keys"`
	NewImage       map[string]any `json:"NewImage,omitempty"`
	OldImage       map[string]any `json:"OldImage,omitempty"`
	SequenceNumber string         `json:"SequenceNumber"`
	SizeBytes      int            `json:"SizeBytes"`
	StreamViewType string         `json:"StreamViewType"`
}

// keyAttribute is the name of the key among the attributes of an item.
const keyAttribute = "key"

// DynamoDB returns changes of a table as Lambda gets them from a stream of
// DynamoDB. The item's key is the attribute "key". The fields of a value that is a
// JSON object are attributes beside it; any other value is the attribute "value".
func DynamoDB(from Origin, changes []Change) ([]byte, error) {
	return encodeRecords(changes, func(c Change) dynamoRecord {
		r := dynamoRecord{
			EventID: c.ID, EventName: "MODIFY", EventVersion: "1.1", EventSource: "aws:dynamodb", AWSRegion: from.Region,
			EventSourceARN: from.arn("dynamodb", "table/"+c.Table+"/stream/changes"),
			Change: dynamoChange{
				Created: seconds(c.Time), Keys: map[string]any{keyAttribute: map[string]any{"S": c.Key}},
				NewImage: item(c.Key, c.New), OldImage: item(c.Key, c.Old),
				SequenceNumber: strconv.FormatUint(c.Revision, 10), SizeBytes: len(c.Key) + len(c.Old) + len(c.New),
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
			attributes[name] = attribute(v)
		}
	} else if utf8.Valid(value) {
		attributes["value"] = map[string]any{"S": string(value)}
	} else {
		attributes["value"] = map[string]any{"B": value}
	}
	attributes[keyAttribute] = map[string]any{"S": key}
	return attributes
}

// object decodes a JSON object. Numbers keep their digits.
func object(data []byte) (map[string]any, bool) {
	if !json.Valid(data) {
		return nil, false
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.UseNumber()
	var fields map[string]any
	return fields, dec.Decode(&fields) == nil && fields != nil
}

// attribute returns a decoded JSON value as DynamoDB tags it with its type.
func attribute(v any) map[string]any {
	switch v := v.(type) {
	case nil:
		return map[string]any{"NULL": true}
	case bool:
		return map[string]any{"BOOL": v}
	case json.Number:
		return map[string]any{"N": v.String()}
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = attribute(v[i])
		}
		return map[string]any{"L": list}
	case map[string]any:
		m := make(map[string]any, len(v))
		for name := range v {
			m[name] = attribute(v[name])
		}
		return map[string]any{"M": m}
	}
	return map[string]any{"S": fmt.Sprint(v)}
}
