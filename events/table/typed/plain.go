package typed

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/events/table/attribute"
)

// PlainJSON encodes the result of attribute.Item.Plain, or a struct of such, for people to read.
func PlainJSON(value any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // an item has only values that encode
	return strings.TrimSuffix(text.String(), "\n")
}

// ParsePlain reads a key as PlainJSON writes it. If there is no sort key, any text other than a
// JSON object is the bare value of the partition key. Its error is an [*attribute.Error].
func (k Key) ParsePlain(text string) (attribute.Item, error) {
	item, err := parseKeyValues(k, text)
	if err != nil {
		return nil, attribute.Errorf("%s; write the key as %s", err.Error(), keyExample(k))
	}
	return item, nil
}

func parseKeyValues(key Key, text string) (attribute.Item, error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("the key is not UTF-8")
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &members); err != nil || members == nil {
		if len(key) > 1 {
			return nil, errors.New("the table has a sort key, so the key must be a JSON object")
		}
		value, err := parseKeyValue(key[0], text)
		return attribute.Item{key[0].Name: value}, err
	}
	item := attribute.Item{}
	for _, a := range key {
		raw, found := members[a.Name]
		if !found {
			return nil, fmt.Errorf("the key lacks %s", a.Name)
		}
		content := string(raw)
		if a.Type != attribute.TypeNumber {
			if err := json.Unmarshal(raw, &content); err != nil {
				return nil, fmt.Errorf("%s must be a string", a.Name)
			}
		}
		value, err := parseKeyValue(a, content)
		if err != nil {
			return nil, err
		}
		item[a.Name] = value
	}
	if len(members) > len(key) {
		return nil, errors.New("the key has too many attributes")
	}
	return item, nil
}

func parseKeyValue(a KeyAttribute, text string) (attribute.Value, error) {
	switch a.Type {
	case attribute.TypeNumber:
		number, err := attribute.ParseNumber(text)
		if err != nil {
			return nil, fmt.Errorf("%s must be a number of at most 38 digits", a.Name)
		}
		return number, nil
	case attribute.TypeBinary:
		content, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, fmt.Errorf("%s must be in base64", a.Name)
		}
		return attribute.Binary(content), nil
	}
	return attribute.String(text), nil
}

// keyExample shows the form of a key, as in {"buyer":"TEXT","placed":NUMBER}.
func keyExample(key Key) string {
	forms := map[attribute.Type]string{attribute.TypeString: `"TEXT"`, attribute.TypeNumber: "NUMBER", attribute.TypeBinary: `"BASE64"`}
	var members []string
	for _, a := range key {
		members = append(members, PlainJSON(a.Name)+":"+forms[a.Type])
	}
	return "{" + strings.Join(members, ",") + "}"
}

// PutPlain is Put for the item that has a key, and the other attributes of a JSON object. The object may repeat
// the key. Its error is an [*attribute.Error].
//
// Plain JSON shows sets as lists, and binary values as strings. An attribute that has them keeps its types if the
// object repeats it unchanged. If the object changes it, the write fails.
func (t *Table) PutPlain(key attribute.Item, text []byte) (Write, error) {
	item, err := plainItem(key, text)
	if err != nil {
		return Write{}, err
	}
	w, err := t.Put(item)
	w.action = putPlainItem
	return w, err
}

// keepTypes returns item with those attributes of old that plain JSON cannot express.
func keepTypes(old, item attribute.Item) (attribute.Item, error) {
	kept := maps.Clone(item)
	for name, value := range item {
		if !needsTypes(old[name]) {
			continue
		}
		if !samePlain(old[name], value) {
			return nil, attribute.Errorf("the attribute %s holds a set or a binary value, which plain JSON would turn into a list or a string; "+
				"change it with a DynamoDB client", name)
		}
		kept[name] = old[name]
	}
	return kept, nil
}

// needsTypes reports whether v has a set or a binary value at any depth.
func needsTypes(v attribute.Value) bool {
	switch v := v.(type) {
	case attribute.Binary, attribute.StringSet, attribute.NumberSet, attribute.BinarySet:
		return true
	case attribute.List:
		return slices.ContainsFunc(v, needsTypes)
	case attribute.Map:
		return slices.ContainsFunc(slices.Collect(maps.Values(v)), needsTypes)
	}
	return false
}

func samePlain(a, b attribute.Value) bool {
	return PlainJSON(attribute.Item{"": a}.Plain()) == PlainJSON(attribute.Item{"": b}.Plain())
}

func plainItem(key attribute.Item, text []byte) (attribute.Item, error) {
	var members map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if !utf8.Valid(text) || !json.Valid(text) || decoder.Decode(&members) != nil || members == nil {
		return nil, attribute.Errorf("the value of a typed table's item must be a JSON object")
	}
	value, err := plainValue(members)
	if err != nil {
		return nil, err
	}
	item := attribute.Item(value.(attribute.Map))
	for name, want := range key {
		got, repeated := item[name]
		if repeated && !samePlain(got, want) {
			return nil, attribute.Errorf("the value's %s differs from the key's", name)
		}
		item[name] = want
	}
	return item, nil
}

func plainValue(v any) (_ attribute.Value, err error) {
	switch v := v.(type) {
	case string:
		return attribute.String(v), nil
	case json.Number:
		return attribute.ParseNumber(string(v))
	case bool:
		return attribute.Bool(v), nil
	case []any:
		list := make(attribute.List, len(v))
		for i, element := range v {
			if list[i], err = plainValue(element); err != nil {
				return nil, err
			}
		}
		return list, nil
	case map[string]any:
		members := make(attribute.Map, len(v))
		for name, member := range v {
			if members[name], err = plainValue(member); err != nil {
				return nil, err
			}
		}
		return members, nil
	}
	return attribute.Null{}, nil
}
