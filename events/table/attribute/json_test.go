package attribute

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"
	"pgregory.net/rapid"
)

func nestedJSON(depth int) string {
	return strings.Repeat(`{"L":[`, depth-1) + `{"NULL":true}` + strings.Repeat(`]}`, depth-1)
}

func TestJSONHasOneForm(t *testing.T) {
	t.Parallel()
	deepest := `{"a":` + nestedJSON(MaxDepth) + `}`
	for text, want := range map[string]string{
		everyType:                             everyType,
		deepest:                               deepest,
		`null`:                                `null`,
		`{}`:                                  `{}`,
		`{"b":{"N":"1.0"},"a":{"S":""}}`:      `{"a":{"S":""},"b":{"N":"1"}}`,
		`{"a":{"N":null,"S":"x","Other":[]}}`: `{"a":{"S":"x"}}`,
	} {
		got, err := json.Marshal(decode(t, text))
		if err != nil || string(got) != want {
			t.Errorf("%s gives %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestJSONRefusesInvalidValues(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 10_000)
	for text, want := range map[string]string{
		`null`:                                   "is empty",
		`{}`:                                     "is empty",
		`{"S":null}`:                             "is empty",
		`{"S":"a","N":"1"}`:                      "more than one datatypes",
		`{"NULL":false}`:                         "must have the value of true",
		`{"N":"x"}`:                              "cannot be converted to a numeric value: x",
		`{"B":"!"}`:                              "not valid base64",
		`{"SS":[]}`:                              "An string set  may not be empty",
		`{"L":[{"NS":[]}]}`:                      "An number set  may not be empty",
		`{"M":{"a":{"BS":[]}}}`:                  "Binary sets should not be empty",
		`{"SS":["a","b","a"]}`:                   "Input collection [a, b, a] contains duplicates.",
		`{"SS":["` + long + `","` + long + `"]}`: "contains duplicates",
		`{"NS":["1","1.0"]}`:                     "contains duplicates",
		`{"NS":["1e126"]}`:                       "Number overflow",
		`{"BS":["AQ==","AQ=="]}`:                 "of type BS contains duplicates",
		nestedJSON(MaxDepth + 1):                 "Nesting Levels have exceeded",
	} {
		var request struct{ Item Item }
		wantRefusal(t, jsonv2.Unmarshal([]byte(`{"Item":{"a":`+text+`}}`), &request), want)
	}
}

func TestJSONOfTheWrongShapeIsNotAValidationError(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`[]`, `{"a":1}`, `{"a":{"N":1}}`, `{"a":{"BOOL":"true"}}`, `{"a":{"SS":[null]}}`, `{"a":{"L":{}}}`, `{"a":{`} {
		var item Item
		err := jsonv2.Unmarshal([]byte(text), &item)
		if _, refused := errors.AsType[*Error](err); err == nil || refused {
			t.Errorf("%s gives %v", text, err)
		}
	}
}

func TestJSONRoundTrips(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) { checkJSONRoundTrip(t, anyItem(t)) })
}

func checkJSONRoundTrip(t rapid.TB, item Item) {
	text, err := jsonv2.Marshal(item)
	if err != nil {
		t.Fatal(err)
	}
	if got := decode(t, string(text)); !got.Equal(item) {
		t.Fatalf("%#v reads back as %#v", item, got)
	}
}

func FuzzUnmarshalJSON(f *testing.F) {
	f.Add([]byte(everyType))
	f.Fuzz(func(t *testing.T, text []byte) {
		var item Item
		if err := item.UnmarshalJSON(text); err == nil {
			checkJSONRoundTrip(t, item)
		}
	})
}
