package attribute

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

const (
	exactlyOneType = "must contain exactly one of the supported datatypes"
	noType         = "Supplied AttributeValue is empty, " + exactlyOneType
	severalTypes   = "Supplied AttributeValue has more than one datatypes set, " + exactlyOneType
)

var _ json.UnmarshalerFrom = (*Item)(nil)

// UnmarshalJSONFrom replaces the item with one in DynamoDB's form. JSON null gives a nil item.
//
// It returns an [*Error] for a value that DynamoDB refuses, such as an empty set. Any other error
// means that the JSON is malformed or has the wrong shape. It does not limit the item's size.
func (item *Item) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if dec.PeekKind() == 'n' {
		*item = nil
		return dec.SkipValue()
	}
	members, err := decodeMembers(dec, 0)
	if err != nil {
		return err
	}
	*item = Item(members)
	return nil
}

// UnmarshalJSON is [Item.UnmarshalJSONFrom] for encoding/json.
func (item *Item) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(text, item) // It prefers UnmarshalJSONFrom, so this does not recurse.
}

func decodeMembers(dec *jsontext.Decoder, depth int) (Map, error) {
	if _, err := readKind(dec, '{'); err != nil {
		return nil, err
	}
	members := Map{}
	for dec.PeekKind() != '}' {
		name, err := readString(dec)
		if err != nil {
			return nil, err
		}
		members[name], err = decodeValue(dec, depth+1)
		if err != nil {
			return nil, err
		}
	}
	_, err := dec.ReadToken()
	return members, err
}

// decodeValue reads an object that names one type. Like DynamoDB, it ignores members that are
// null or unknown.
func decodeValue(dec *jsontext.Decoder, depth int) (Value, error) {
	if depth > MaxDepth {
		return nil, Errorf(tooDeep)
	}
	if dec.PeekKind() == 'n' {
		return nil, Errorf(noType)
	}
	if _, err := readKind(dec, '{'); err != nil {
		return nil, err
	}
	var v Value
	for dec.PeekKind() != '}' {
		name, err := readString(dec)
		if err != nil {
			return nil, err
		}
		switch {
		case !Type(name).Valid() || dec.PeekKind() == 'n':
			err = dec.SkipValue()
		case v != nil:
			err = Errorf(severalTypes)
		default:
			v, err = decodeContent(dec, Type(name), depth)
		}
		if err != nil {
			return nil, err
		}
	}
	if v == nil {
		return nil, Errorf(noType)
	}
	_, err := dec.ReadToken()
	return v, err
}

func decodeContent(dec *jsontext.Decoder, t Type, depth int) (Value, error) {
	switch t {
	case TypeBool:
		return decodeBool(dec)
	case TypeNull:
		return decodeNull(dec)
	case TypeMap:
		return decodeMembers(dec, depth)
	case TypeList:
		return decodeArray[List](dec, func(dec *jsontext.Decoder) (Value, error) {
			return decodeValue(dec, depth+1)
		})
	case TypeStringSet, TypeNumberSet, TypeBinarySet:
		texts, err := decodeArray[[]string](dec, readString)
		if err != nil {
			return nil, err
		}
		return parseSet(t, texts)
	}
	text, err := readString(dec)
	if err != nil {
		return nil, err
	}
	switch t {
	case TypeNumber:
		return ParseNumber(text)
	case TypeBinary:
		return parseBinary(text)
	}
	return String(text), nil
}

func decodeBool(dec *jsontext.Decoder) (Bool, error) {
	token, err := dec.ReadToken()
	if err != nil {
		return false, err
	}
	if token.Kind() != 't' && token.Kind() != 'f' {
		return false, fmt.Errorf("found JSON %v in place of a boolean", token.Kind())
	}
	return Bool(token.Bool()), nil
}

func decodeNull(dec *jsontext.Decoder) (Value, error) {
	isNull, err := decodeBool(dec)
	if err != nil {
		return nil, err
	}
	if !isNull {
		return nil, Errorf(invalidParameter + "Null attribute value types must have the value of true")
	}
	return Null{}, nil
}

func decodeArray[S ~[]E, E any](dec *jsontext.Decoder, decode func(*jsontext.Decoder) (E, error)) (S, error) {
	if _, err := readKind(dec, '['); err != nil {
		return nil, err
	}
	elements := S{}
	for dec.PeekKind() != ']' {
		element, err := decode(dec)
		if err != nil {
			return nil, err
		}
		elements = append(elements, element)
	}
	_, err := dec.ReadToken()
	return elements, err
}

func readString(dec *jsontext.Decoder) (string, error) {
	token, err := readKind(dec, '"')
	if err != nil {
		return "", err
	}
	return token.String(), nil
}

func readKind(dec *jsontext.Decoder, want jsontext.Kind) (jsontext.Token, error) {
	token, err := dec.ReadToken()
	if err != nil {
		return token, err
	}
	if token.Kind() != want {
		return token, fmt.Errorf("found JSON %v in place of %v", token.Kind(), want)
	}
	return token, nil
}

func parseString(text string) (String, error) { return String(text), nil }

func parseBinary(text string) (Binary, error) {
	content, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return "", Errorf(invalidParameter+"Binary value is not valid base64: %s", Excerpt(text))
	}
	return Binary(content), nil
}

func parseSet(t Type, texts []string) (Value, error) {
	if len(texts) == 0 {
		return nil, emptySetError(t)
	}
	switch t {
	case TypeNumberSet:
		return parseElements[NumberSet](texts, ParseNumber, Number.Cmp)
	case TypeBinarySet:
		return parseElements[BinarySet](texts, parseBinary, cmp.Compare)
	}
	return parseElements[StringSet](texts, parseString, cmp.Compare)
}

// setOf is a set type whose elements are of type E.
type setOf[E any] interface {
	~[]E
	Value
}

// parseElements returns a sorted set.
func parseElements[S setOf[E], E comparable](texts []string, parse func(string) (E, error), compare func(E, E) int) (Value, error) {
	set := make(S, len(texts))
	for i, text := range texts {
		element, err := parse(text)
		if err != nil {
			return nil, err
		}
		set[i] = element
	}
	slices.SortFunc(set, compare)
	set = slices.Compact(set)
	if len(set) < len(texts) {
		return nil, duplicatesError(set.Type(), texts)
	}
	return set, nil
}

// emptySetError keeps DynamoDB's grammar and spacing.
func emptySetError(t Type) error {
	switch t {
	case TypeNumberSet:
		return Errorf(invalidParameter + "An number set  may not be empty")
	case TypeBinarySet:
		return Errorf(invalidParameter + "Binary sets should not be empty")
	}
	return Errorf(invalidParameter + "An string set  may not be empty")
}

// duplicatesError keeps DynamoDB's grammar and spacing.
func duplicatesError(t Type, texts []string) error {
	elements := Excerpt(strings.Join(texts, ", "))
	switch t {
	case TypeNumberSet:
		return Errorf("Input collection contains duplicates")
	case TypeBinarySet:
		return Errorf(invalidParameter+"Input collection [%s]of type BS contains duplicates.", elements)
	}
	return Errorf(invalidParameter+"Input collection [%s] contains duplicates.", elements)
}
