package schema

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/internal/budget"
)

// doubling returns definitions in which d0 applies d40 a trillion times.
func doubling(last string) string {
	var defs strings.Builder
	for i := range 40 {
		fmt.Fprintf(&defs, `"d%d": {"anyOf": [{"$ref": "#/$defs/d%d"}, {"$ref": "#/$defs/d%[2]d"}]},`, i, i+1)
	}
	return defs.String() + `"d40": ` + last
}

func list(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }

func TestHostileInputEndsWithAReason(t *testing.T) {
	t.Parallel()
	var chain strings.Builder
	for i := range 600 {
		fmt.Fprintf(&chain, `"d%d": {"$ref": "#/$defs/d%d"},`, i, i+1)
	}
	start := `{"$ref": "#/$defs/d0", "$defs": {`
	for _, c := range []struct{ name, schema, event, want string }{
		{"a failure for each item", `{"items": {"type": "object"}}`, list("1", 25_000), "/9: got number, want object"},
		{"too many values", `{}`, list("{}", 200_000), "more than 40 MiB"},
		{"exponential", start + doubling(`false`) + `}}`, `1`, "steps"},
		{"exponential with a cycle", start + doubling(`{"$ref": "#"}`) + `}}`, `1`, "within each other"},
		{"exponential for names", `{"propertyNames": {"$ref": "#/$defs/d0"}, "$defs": {` + doubling(`false`) + `}}`, `{"a": 1}`, "steps"},
		{"a deep stack", start + chain.String() + `"d600": {}}}`, `1`, "within each other"},
		{"a slow pattern", `{"pattern": "a.{1000}.{1000}b"}`, `"` + strings.Repeat("a", 100_000) + `"`, "steps"},
		{"a pattern in the event", `{"format": "regex"}`, `"` + strings.Repeat(`\\pL`, 2000) + `"`, "the limit is 4096"},
		{"a folded range in the event", `{"format": "regex"}`, `"(?i)[` + strings.Repeat("B-\U0001E942", 600) + `]"`, "not a valid regex"},
		{"a padded exponent", `{"minimum": 0}`, "1e" + strings.Repeat("0", 100_000), "number"},
		{"a long list of numbers", `{"items": {"enum": ` + list("2", 4000) + `}}`, list("1", 1000), "must be one of"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := budget.New(128 << 20)
			ctx, _ := b.Hold(t.Context(), budget.Share{Kind: budget.App})
			err := new(Validator).Validate(ctx, c.schema, []byte(c.event))
			if _, ok := errors.AsType[*Error](err); !ok || !strings.Contains(err.Error(), c.want) || b.Used() != 0 {
				t.Errorf("got %.300v with %d bytes still reserved, want %q", err, b.Used(), c.want)
			}
		})
	}
}

func TestDynamicReferencesAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`{"$dynamicRef": "#"}`,
		`{"$ref": "in", "$defs": {"a": {"$dynamicAnchor": "x", "$ref": "#/$defs/d0"},
			"in": {"$id": "in", "$dynamicRef": "#x", "$defs": {"x": {"$dynamicAnchor": "x"}}}, ` + doubling(`false`) + `}}`,
	} {
		if err := Check(text); err == nil || !strings.Contains(err.Error(), "use $ref instead") {
			t.Errorf("%.60s: got %v", text, err)
		}
	}
}

func TestReferenceToAMetaschemaIsRefused(t *testing.T) {
	t.Parallel()
	if Check(`{"$ref": "https://json-schema.org/draft/2020-12/schema"}`) == nil {
		t.Error("it was accepted")
	}
}

func TestLargeOrdinaryEventsPass(t *testing.T) {
	t.Parallel()
	var signs []string // items that differ only in their signs
	for i := range 1 << 11 {
		signs = append(signs, "["+strings.NewReplacer("0", "-1,", "1", "1,").Replace(fmt.Sprintf("%011b", i))+"1]")
	}
	for text, event := range map[string]string{
		`{"items": {"type": "integer", "minimum": 0}}`:                                     list("1", 50_000),
		`{"items": {"anyOf": [{"type": "null"}, {"type": "array"}, {"required": ["a"]}]}}`: list(`{"a":1}`, 15_000),
		`{"items": {"pattern": "^x[a-z]{1,1000}$"}}`:                                       list(`"`+strings.Repeat("x", 100)+`"`, 1000),
		`{"uniqueItems": true}`:                                                            "[" + strings.Join(signs, ",") + "]",
	} {
		if err := new(Validator).Validate(t.Context(), text, []byte(event)); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestValidationStopsWithoutBlamingTheEvent(t *testing.T) {
	t.Parallel()
	var v Validator
	text, event := `{"items": {"type": "integer"}}`, []byte(list("1", 25_000))
	small, _ := budget.New(1<<20).Hold(t.Context(), budget.Share{Kind: budget.Public})
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		ctx  context.Context
		text string
		want error
	}{{small, text, budget.ErrExhausted}, {gone, text, context.Canceled}, {t.Context(), `{"a":1,"a":1}`, ErrUnusable}, {t.Context(), text, nil}} {
		err := v.Validate(c.ctx, c.text, event)
		if _, blamed := errors.AsType[*Error](err); blamed || !errors.Is(err, c.want) {
			t.Errorf("got %v, want %v", err, c.want)
		}
	}
}

func TestAStrangerPaysForGarbage(t *testing.T) {
	t.Parallel()
	ctx, _ := budget.New(8<<20).Hold(t.Context(), budget.Share{Kind: budget.Public}) // 2 MiB, for values of 1.4
	if err := new(Validator).Validate(ctx, `{}`, []byte(list("1", 25_000))); !errors.Is(err, budget.ErrExhausted) {
		t.Errorf("got %v", err)
	}
}

// This test is not parallel, because it counts the allocations of the process.
func TestAnEventWithoutRoomIsNotDecoded(t *testing.T) {
	var v Validator
	ctx, _ := budget.New(8<<20).Hold(t.Context(), budget.Share{Kind: budget.Public})
	values := list("1", 50_000)
	for event, want := range map[string]error{
		values:                  budget.ErrExhausted,
		list("{}", 10_000):      budget.ErrExhausted,
		`["\\",` + values + `]`: budget.ErrExhausted,
		`["\",` + values + `"]`: nil, // one string
	} {
		var err error
		allocations := testing.AllocsPerRun(1, func() { err = v.Validate(ctx, `{}`, []byte(event)) })
		if !errors.Is(err, want) || allocations > 500 {
			t.Errorf("%.20s: got %v after %.0f allocations, want %v", event, err, allocations, want)
		}
	}
}

func TestCompiledSchemasHaveALimit(t *testing.T) {
	t.Parallel()
	var v Validator
	for i := range 8 {
		text := fmt.Sprintf(`{"title": "%d", "pattern": "\\pL{%d}"}`, i, min(1+500*i, 500))
		if err := v.Validate(t.Context(), text, []byte("1")); err != nil {
			t.Fatal(err)
		}
	}
	kept := 0
	for range v.schemas.Range {
		kept++
	}
	if _, small := v.schemas.Load(`{"title": "0", "pattern": "\\pL{1}"}`); !small || kept == 8 || v.cached > maxCached {
		t.Errorf("%d schemas take %d bytes; the small one was kept: %v", kept, v.cached, small)
	}
}

func drawValue(t *rapid.T, depth int) any {
	switch kind := rapid.IntRange(0, 3).Draw(t, "kind"); {
	case depth == 0 || kind < 2:
		return rapid.SampledFrom([]any{nil, true, 1, json.Number("1.0"), -1, "a", "bb"}).Draw(t, "scalar")
	case kind == 2:
		return []any{drawValue(t, depth-1), drawValue(t, depth-1)}
	}
	return map[string]any{"a": drawValue(t, depth-1), rapid.SampledFrom([]string{"a", "bb"}).Draw(t, "name"): drawValue(t, depth-1)}
}

func drawSchema(t *rapid.T, depth int) any {
	if depth == 0 {
		return json.RawMessage(rapid.SampledFrom([]string{
			`true`, `false`, `{"type":"array"}`, `{"maxLength":1}`, `{"uniqueItems":true}`, `{"required":["bb"]}`, `{"const":1}`, `{"pattern":"^a"}`,
			`{"items":{"$ref":"#"}}`, `{"additionalProperties":{"$ref":"#"}}`, `{"items":{"$recursiveRef":"#"}}`,
			`{"minimum":1}`, `{"exclusiveMaximum":1}`, `{"multipleOf":2}`, `{"type":["integer","null"]}`, `{"enum":["a",[1,1]]}`,
			`{"minProperties":2}`, `{"maxItems":1}`, `{"dependentRequired":{"a":["bb"]}}`, `{"contains":{"const":1},"maxContains":1}`,
		}).Draw(t, "leaf"))
	}
	s := map[string]any{}
	for _, keyword := range rapid.SliceOfN(rapid.SampledFrom(strings.Fields(`allOf anyOf oneOf prefixItems properties patternProperties dependentSchemas
		not if then else items contains propertyNames additionalProperties unevaluatedProperties unevaluatedItems`)), 1, 3).Draw(t, "keywords") {
		switch s[keyword] = drawSchema(t, depth-1); keyword {
		case "allOf", "anyOf", "oneOf", "prefixItems":
			s[keyword] = []any{s[keyword], drawSchema(t, depth-1)}
		case "properties", "patternProperties", "dependentSchemas":
			s[keyword] = map[string]any{"a": s[keyword]}
		}
	}
	return s
}

func TestVerdictsMatchAnotherValidator(t *testing.T) {
	const location = "covey://schema/"
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		root := drawSchema(t, rapid.IntRange(1, 2).Draw(t, "depth")).(map[string]any)
		switch rapid.IntRange(0, 2).Draw(t, "draft") {
		case 0:
			root["$dynamicAnchor"] = "top"
		case 1:
			root["$schema"], root["$recursiveAnchor"] = "https://json-schema.org/draft/2019-09/schema", true
		default:
			root["$schema"] = "http://json-schema.org/draft-07/schema#"
		}
		text, _ := json.Marshal(root)
		doc, _ := jsonschema.UnmarshalJSON(strings.NewReader(string(text)))
		c := jsonschema.NewCompiler()
		if err := c.AddResource(location, doc); err != nil {
			t.Fatal(err)
		}
		plain, v := c.MustCompile(location), new(Validator)
		for range 10 {
			event, _ := json.Marshal(drawValue(t, 2))
			value, _ := jsonschema.UnmarshalJSON(strings.NewReader(string(event)))
			got, want := v.Validate(t.Context(), string(text), event), plain.Validate(value)
			if (got == nil) != (want == nil) || got != nil && got.Error() == "" {
				t.Fatalf("%s with %s: got %v, want %v", text, event, got, want)
			}
		}
	})
}

func TestAnEventIsValidHoweverItsFunctionDecodesIt(t *testing.T) {
	t.Parallel()
	const text = `{"properties": {"amount": {"minimum": 1}, "id": {"type": "string"}, "ID": {"type": "number"}},
		"not": {"required": ["role"], "properties": {"role": {"const": "admin"}}}}`
	for event, valid := range map[string]bool{
		`{"amount": 5, "AMOUNT": -500}`:     false,
		`{"Amount": -500}`:                  false,
		`{"role": "admin", "ROLE": "user"}`: false,
		"{\"role\": \"ad\xffmin\"}":         false,
		`{"amount": 5, "Amount": 6}`:        true,
		`{"id": "a", "ID": 1}`:              true,
	} {
		if err := new(Validator).Validate(t.Context(), text, []byte(event)); (err == nil) != valid {
			t.Errorf("%s: got %v", event, err)
		}
	}
}
