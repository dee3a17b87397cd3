package coveytest

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/covey-dev/covey/plugins/frame"
)

// normalize returns a typed table's key and value as a node would return them.
func (s *store) normalize(r request, text string) (key string, value []byte, _ error) {
	switch {
	case r.options[frame.OptionRevision]+r.options[frame.OptionTTL] != "":
		return "", nil, failure(frame.ErrorInvalid, "a typed table has no revisions, and its items expire by an attribute")
	case r.op == frame.OpList && text != "":
		return "", nil, failure(frame.ErrorInvalid, "a typed table cannot be listed by prefix")
	case r.op == frame.OpList:
		return "", nil, nil
	}
	attributes, ok := s.parseKey(text)
	if !ok {
		return "", nil, failure(frame.ErrorInvalid, "the key must be a JSON object with exactly %s", strings.Join(s.key, " and "))
	}
	if r.op != frame.OpPut {
		return string(encode(attributes)), nil, nil
	}
	members := decodeObject(r.body)
	if members == nil {
		return "", nil, failure(frame.ErrorInvalid, "the value of a typed table's item must be a JSON object")
	}
	for name, want := range attributes {
		if got, repeated := members[name]; repeated && !bytes.Equal(encode(got), encode(want)) {
			return "", nil, failure(frame.ErrorInvalid, "the value's %s differs from the key's", name)
		}
		members[name] = want
	}
	return string(encode(attributes)), encode(members), nil
}

func (s *store) parseKey(text string) (attributes map[string]any, ok bool) {
	if attributes = decodeObject([]byte(text)); attributes == nil {
		name, numeric := strings.CutSuffix(s.key[0], ":number")
		attributes = map[string]any{name: text}
		if numeric {
			attributes[name] = decodeObject([]byte(`{"n":` + text + `}`))["n"]
		}
	}
	for _, name := range s.key {
		name, numeric := strings.CutSuffix(name, ":number")
		_, isNumber := attributes[name].(json.Number)
		text, _ := attributes[name].(string)
		if numeric != isNumber || !numeric && text == "" {
			return nil, false
		}
	}
	return attributes, len(attributes) == len(s.key)
}

// decodeObject returns nil unless text is a JSON object.
func decodeObject(text []byte) (members map[string]any) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if !json.Valid(text) || decoder.Decode(&members) != nil {
		return nil
	}
	return members
}

func encode(value any) []byte {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // it came from JSON
	return bytes.TrimSpace(text.Bytes())
}
