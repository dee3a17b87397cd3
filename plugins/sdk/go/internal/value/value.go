// Package value encodes and decodes typed inputs and outputs. Package caller has the same rules in a file of its own,
// so that its module needs no other.
package value

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// The content types of values.
const (
	TypeJSON  = "application/json"
	TypeBytes = "application/octet-stream"
)

// ErrNotUTF8 refuses a string that JSON would change.
var ErrNotUTF8 = errors.New("the text is not in UTF-8; send it as bytes")

// Encode returns the body and the content type of a typed input or output. Only a []byte is not JSON.
func Encode(value any) (body []byte, contentType string, err error) {
	if data, ok := value.([]byte); ok {
		return data, TypeBytes, nil
	}
	if text, ok := value.(string); ok && !utf8.ValidString(text) {
		return nil, "", ErrNotUTF8
	}
	body, err = json.Marshal(value)
	return body, TypeJSON, err
}

// Decode decodes a body into the value that to points to. Text fits a string, bytes fit a []byte, and both fit
// an any. For all other types, the body must be JSON. An empty one then leaves the value as it is.
func Decode(body []byte, contentType string, to any) error {
	return decode(body, contentType, to, json.Unmarshal)
}

// DecodeStrict is like [Decode], but also fails for a member of an object that its struct has no field for.
func DecodeStrict(body []byte, contentType string, to any) error {
	return decode(body, contentType, to, func(body []byte, to any) error {
		decoder := json.NewDecoder(bytes.NewReader(body))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(to); err != nil {
			return err
		} else if len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0 {
			return errors.New("json: more text follows the value")
		}
		return nil
	})
}

func decode(body []byte, contentType string, to any, parse func([]byte, any) error) error {
	mediaType, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	target := reflect.ValueOf(to).Elem()
	isAny := target.Type() == reflect.TypeFor[any]()
	switch {
	case mediaType == "text/plain" && (isAny || target.Kind() == reflect.String):
		if !utf8.Valid(body) {
			return ErrNotUTF8
		}
		text, _ := json.Marshal(string(body)) // as JSON, it also reaches the type's own UnmarshalText
		return json.Unmarshal(text, to)
	case mediaType == TypeBytes && (isAny || target.Type() == reflect.TypeFor[[]byte]()):
		target.Set(reflect.ValueOf(append([]byte{}, body...))) // the body may be valid only during the call
		return nil
	case len(body) == 0:
		return nil
	}
	return unmarshal(body, to, parse)
}

// Unmarshal is [json.Unmarshal], but skips a byte order mark, and fails instead of rounding an integer that goes into an any.
func Unmarshal(body []byte, to any) error { return unmarshal(body, to, json.Unmarshal) }

func unmarshal(body []byte, to any, parse func([]byte, any) error) error {
	body = bytes.TrimPrefix(body, []byte("\uFEFF"))
	if err := parse(body, to); err != nil {
		return err
	}
	if !hasLongNumber(body) {
		return nil
	}
	// Decode again without float64, and compare the integers of the two values.
	exact := reflect.New(reflect.TypeOf(to).Elem()).Interface()
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if err := decoder.Decode(exact); err != nil {
		return err
	}
	sent, _ := json.Marshal(exact) // a type that cannot be encoded has nothing to compare
	got, _ := json.Marshal(to)
	kept := longIntegers(got)
	for integer := range longIntegers(sent) {
		if !kept[integer] {
			return fmt.Errorf("a float64 would round the integer %s; decode it into an integer type or a json.Number", integer)
		}
	}
	return nil
}

// longDigits is the number of digits of 2^53.
const longDigits = 16

// hasLongNumber spares most bodies a second decoding.
func hasLongNumber(text []byte) bool {
	digits := 0
	for _, c := range text {
		digits++
		if c < '0' || c > '9' {
			digits = 0
		}
		if digits == longDigits {
			return len(longIntegers(text)) > 0
		}
	}
	return false
}

// longIntegers returns the integers in JSON that have longDigits or more.
func longIntegers(text []byte) map[string]bool {
	found := map[string]bool{}
	separates := func(r rune) bool { return !strings.ContainsRune("0123456789.eE\"", r) }
	for token := range bytes.FieldsFuncSeq(text, separates) {
		if len(token) >= longDigits && !bytes.ContainsAny(token, `.eE"`) {
			found[string(token)] = true
		}
	}
	return found
}
