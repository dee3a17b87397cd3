package schema_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events/schema"
)

const order = `{
  "type": "object", "required": ["id", "items"],
  "properties": {
    "id": {"type": "string", "pattern": "^o-[0-9]+$"},
    "mail": {"format": "email"},
    "items": {"type": "array", "minItems": 1, "items": {"$ref": "#/$defs/item"}}
  },
  "$defs": {"item": {"type": "object", "properties": {"n/a": {"type": "integer", "maximum": 9}}}}
}`

// checker is a valid schema.
type checker struct {
	text string
	all  schema.Validator
}

func compile(t testing.TB, text string) *checker {
	t.Helper()
	if err := schema.Check(text); err != nil {
		t.Fatal(err)
	}
	return &checker{text: text}
}

func (c *checker) Validate(event []byte) error {
	return c.all.Validate(context.Background(), c.text, event)
}

func ExampleValidator_Validate() {
	const text = `{"required": ["id"], "properties": {"total": {"type": "number"}}}`
	var v schema.Validator
	fmt.Println(v.Validate(context.Background(), text, []byte(`{"id": 7, "total": 12.5}`)))
	fmt.Println(v.Validate(context.Background(), text, []byte(`{"id": 7, "total": "12.5"}`)))
	// Output:
	// <nil>
	// /total: got string, want number
}

func TestProblemsPointAtTheValue(t *testing.T) {
	t.Parallel()
	s := compile(t, order)
	if err := s.Validate([]byte(`{"id": "o-1", "mail": "a@example.com", "items": [{"n/a": 9}, {}]}`)); err != nil {
		t.Errorf("a good event: %v", err)
	}
	for _, c := range []struct {
		name, event string
		pointers    []string
	}{
		{"a field is missing", `{"id": "o-1"}`, []string{""}},
		{"several at once", `{"id": "x", "mail": "a", "items": [{}, {"n/a": 10}]}`, []string{"/id", "/items/1/n~1a", "/mail"}},
		{"wrong type", `[]`, []string{""}},
		{"not JSON", `{"id"`, []string{""}},
		{"empty", ``, []string{""}},
		{"two values", `{} {}`, []string{""}},
		{"duplicate name", `{"id": "o-1", "items": [{"n/a": 1, "n/a": 100}]}`, []string{"/items/0/n~1a"}},
		{"a huge number", `{"id": 1e999999999}`, []string{"/id"}},
		{"a long number", `{"id": ` + strings.Repeat("9", 500) + `}`, []string{"/id"}},
		{"deep", strings.Repeat("[", 100) + strings.Repeat("]", 100), []string{strings.Repeat("/0", 64)}},
		{"large", strings.Repeat(" ", schema.MaxEvent+1), []string{""}},
	} {
		err := s.Validate([]byte(c.event))
		var refused *schema.Error
		if !errors.As(err, &refused) {
			t.Errorf("%s: got %v, want a *schema.Error", c.name, err)
			continue
		}
		got := map[string]bool{}
		for _, p := range refused.Problems {
			got[p.Pointer] = true
			if p.Reason == "" {
				t.Errorf("%s: no reason for %s", c.name, p.Pointer)
			}
		}
		want := map[string]bool{}
		for _, p := range c.pointers {
			want[p] = true
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s: %v\n%s", c.name, err, diff)
		}
	}
}

func TestErrorsStayShort(t *testing.T) {
	t.Parallel()
	list, _ := json.Marshal(make([]int, 1000))
	err := compile(t, `{"items": {"type": "string"}}`).Validate(list)
	var refused *schema.Error
	if !errors.As(err, &refused) || len(refused.Problems) != 10 {
		t.Errorf("got %v, want ten problems", err)
	}
	err = compile(t, `{"pattern": "^a"}`).Validate([]byte(`"` + strings.Repeat("ß", 10000) + `"`))
	if err == nil || len(err.Error()) > 1000 {
		t.Errorf("got %d bytes", len(fmt.Sprint(err)))
	}
}

func TestCompileRejectsExternalRefsAndInvalidSchemas(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, want string }{
		{`{"$ref": "http://169.254.169.254/latest"}`, "its own parts"},
		{`{"$ref": "https://example.com/a.json"}`, "its own parts"},
		{`{"$ref": "file:///etc/passwd"}`, "its own parts"},
		{`{"$ref": "schema.go"}`, "its own parts"},
		{`{"$schema": "http://example.com/mine"}`, "its own parts"},
		{`{"$ref": "#/$defs/none"}`, "none"},
		{`{"type": "text"}`, "type"},
		{`{"pattern": "("}`, "pattern"},
		{`{"minimum": 1e999999999}`, "too many digits"},
		{`{`, "not JSON"},
		{`{"anyOf": [` + strings.Repeat("{},", 6000) + `{}]}`, "too complex"},
		{`{"properties": {"` + strings.Repeat("n", 2000) + `": {}}}`, "too complex"},
		{`{"pattern": "` + strings.Repeat(`\\pL{999}`, 9) + `"}`, "patterns are too large"},
		{strings.Repeat(" ", schema.MaxSchema+1), "the limit is"},
	} {
		if err := schema.Check(c.text); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60s: got %v, want an error with %q", c.text, err, c.want)
		}
	}
	compile(t, `{"$schema": "http://json-schema.org/draft-07/schema#", "type": "string"}`)
}

func FuzzValidate(f *testing.F) {
	f.Add([]byte(order), []byte(`{"id": "o-1", "items": [{"n/a": 1}]}`))
	f.Add([]byte(`{"anyOf": [{"multipleOf": 0.1}, {"not": {"const": null}}]}`), []byte(`-1.5e-3`))
	f.Add([]byte(`{"$schema": "http://json-schema.org/draft-04/schema#", "uniqueItems": true}`), []byte(`[1, 1.0]`))
	f.Fuzz(func(t *testing.T, text, event []byte) {
		if schema.Check(string(text)) != nil {
			return
		}
		s := &checker{text: string(text)}
		var refused *schema.Error
		if err := s.Validate(event); err != nil && (!errors.As(err, &refused) || len(refused.Problems) == 0) {
			t.Errorf("an error without a problem: %v", err)
		}
	})
}

// TestManyValuesUnderALongName would take hours if the name were copied for each value.
func TestManyValuesUnderALongName(t *testing.T) {
	t.Parallel()
	s := compile(t, `{"type":"object"}`)
	event := `{"` + strings.Repeat("k", 1<<20) + `":[` + strings.Repeat("1,", 1<<17) + `1]}`
	if err := s.Validate([]byte(event)); err != nil {
		t.Error(err)
	}
}

func TestFormats(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ format, valid, invalid string }{
		{"date", "2024-02-29", "2023-02-29"},
		{"time", "00:59:60+01:00", "12:00:60Z"},
		{"date-time", "2024-01-01t10:00:00.5z", "2024-01-01T10:00:00"},
		{"duration", "P1Y2DT3S", "P1DT"},
		{"period", "P1D/2024-01-01T10:00:00Z", "P1D/P1D"},
		{"hostname", "a-1.example", "a-.example"},
		{"email", "a.b+c@[IPv6:::1]", "a..b@example.com"},
		{"ipv4", "10.0.0.1", "::1"},
		{"ipv6", "::1", "fe80::1%eth0"},
		{"uri", "urn:a", "/a"},
		{"uri-reference", "../a", "%"},
		{"uri-template", "/a/{b}", "/a/{b"},
		{"json-pointer", "/a~1b", "/a~"},
		{"relative-json-pointer", "1#", "01"},
		{"uuid", "01234567-89ab-cdef-0123-456789ABCDEF", "0123456789abcdef0123456789abcdef"},
		{"semver", "1.2.3-rc.1+b5", "1.02.3"},
		{"regex", "a+", "("},
	} {
		s := compile(t, fmt.Sprintf(`{"format": %q}`, c.format))
		if err := s.Validate(fmt.Appendf(nil, "%q", c.valid)); err != nil {
			t.Error(err)
		}
		if s.Validate(fmt.Appendf(nil, "%q", c.invalid)) == nil {
			t.Errorf("%q passes as a %s", c.invalid, c.format)
		}
	}
}

func TestReferencesAndOlderDrafts(t *testing.T) {
	t.Parallel()
	const draft4 = `{"$schema": "http://json-schema.org/draft-04/schema#", `
	for _, text := range []string{ // each accepts [2], but not [1]
		`{"items": {"$ref": "#two"}, "$defs": {"a": {"$anchor": "two", "const": 2}}}`,
		`{"$id": "https://example.com/a/b", "items": {"$ref": "c#/x~1y/0"}, "$defs": {"c": {"$id": "c", "x/y": [{"const": 2}]}}}`,
		draft4 + `"items": [{"minimum": 1, "exclusiveMinimum": true}], "additionalItems": false}`,
		draft4 + `"items": {"$ref": "#two", "type": "null"}, "definitions": {"a": {"id": "#two", "enum": [2]}}}`,
	} {
		s := compile(t, text)
		if two, one := s.Validate([]byte("[2]")), s.Validate([]byte("[1]")); two != nil || one == nil {
			t.Errorf("%s: got %v and %v", text, two, one)
		}
	}
}

func TestStoredSchemaIsNotJudgedAgain(t *testing.T) {
	t.Parallel()
	text := `{"anyOf": [` + strings.Repeat("{},", 6000) + `{}]}` + strings.Repeat(" ", schema.MaxSchema)
	if schema.Check(text) == nil {
		t.Fatal("the schema is within the limits")
	}
	if err := new(schema.Validator).Validate(t.Context(), text, []byte("1")); err != nil {
		t.Error(err)
	}
}
