package attribute

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

var _ json.MarshalerTo = Item(nil)

// MarshalJSONTo writes DynamoDB's form, such as {"a":{"S":"x"}}, with the names in order.
// It writes null for no item.
func (item Item) MarshalJSONTo(enc *jsontext.Encoder) error {
	if item == nil {
		return enc.WriteToken(jsontext.Null)
	}
	return encodeMembers(enc, Map(item))
}

// MarshalJSON is [Item.MarshalJSONTo] for encoding/json.
func (item Item) MarshalJSON() ([]byte, error) {
	return json.Marshal(item) // It prefers MarshalJSONTo, so this does not recurse.
}

func encodeMembers(enc *jsontext.Encoder, members Map) error {
	if err := enc.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if err := enc.WriteToken(jsontext.String(name)); err != nil {
			return err
		}
		if err := encodeValue(enc, members[name]); err != nil {
			return err
		}
	}
	return enc.WriteToken(jsontext.EndObject)
}

// encodeValue writes an object whose only member has the name of the type.
func encodeValue(enc *jsontext.Encoder, v Value) error {
	if err := enc.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	if err := enc.WriteToken(jsontext.String(string(v.Type()))); err != nil {
		return err
	}
	if err := encodeContent(enc, v); err != nil {
		return err
	}
	return enc.WriteToken(jsontext.EndObject)
}

func encodeContent(enc *jsontext.Encoder, v Value) error {
	switch v := v.(type) {
	case String:
		return enc.WriteToken(jsontext.String(string(v)))
	case Number:
		return enc.WriteToken(jsontext.String(v.String()))
	case Binary:
		return enc.WriteToken(jsontext.String(base64.StdEncoding.EncodeToString([]byte(v))))
	case Bool:
		return enc.WriteToken(jsontext.Bool(bool(v)))
	case Null:
		return enc.WriteToken(jsontext.True)
	case List:
		return encodeArray(enc, v, encodeValue)
	case Map:
		return encodeMembers(enc, v)
	case StringSet:
		return encodeArray(enc, v, encodeContent)
	case NumberSet:
		return encodeArray(enc, v, encodeContent)
	case BinarySet:
		return encodeArray(enc, v, encodeContent)
	}
	return fmt.Errorf("encode attribute: unexpected type %T", v)
}

func encodeArray[E Value](enc *jsontext.Encoder, elements []E, encode func(*jsontext.Encoder, Value) error) error {
	if err := enc.WriteToken(jsontext.BeginArray); err != nil {
		return err
	}
	for _, element := range elements {
		if err := encode(enc, element); err != nil {
			return err
		}
	}
	return enc.WriteToken(jsontext.EndArray)
}
