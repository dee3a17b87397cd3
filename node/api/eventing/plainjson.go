package eventing

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/node/api/rest"
)

// plainJSON encodes the result of attribute.Item.Plain, or a struct of such, for people to read.
func plainJSON(value any) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // an item has only values that encode
	return strings.TrimSuffix(text.String(), "\n")
}

// parsePlainKey reads a key as plainJSON writes it. If there is no sort key, any text other than a
// JSON object is the bare value of the partition key.
func parsePlainKey(key typed.Key, text string) (attribute.Item, error) {
	item, err := parseKeyValues(key, text)
	if err != nil {
		return nil, rest.BadRequest(fmt.Sprintf("%v; write the key as %s", err, keyExample(key)))
	}
	return item, nil
}

func parseKeyValues(key typed.Key, text string) (attribute.Item, error) {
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

func parseKeyValue(a typed.KeyAttribute, text string) (attribute.Value, error) {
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
func keyExample(key typed.Key) string {
	forms := map[attribute.Type]string{attribute.TypeString: `"TEXT"`, attribute.TypeNumber: "NUMBER", attribute.TypeBinary: `"BASE64"`}
	var members []string
	for _, a := range key {
		members = append(members, plainJSON(a.Name)+":"+forms[a.Type])
	}
	return "{" + strings.Join(members, ",") + "}"
}
