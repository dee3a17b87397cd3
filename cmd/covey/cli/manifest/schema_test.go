package manifest

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/internal/setting"
)

const schemaFile = "../scaffold/covey.schema.json"

// document decodes YAML as a schema-aware editor would.
func document(t interface{ Fatal(args ...any) }, text string) any {
	var value any
	if err := yaml.Unmarshal([]byte(text), &value); err != nil {
		t.Fatal(err)
	}
	raw, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	out, err := jsonschema.UnmarshalJSON(strings.NewReader(string(raw)))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestSchemaAndParserAgree generates files from valid and invalid values.
func TestSchemaAndParserAgree(t *testing.T) {
	t.Parallel()
	schema, err := jsonschema.NewCompiler().Compile(schemaFile)
	if err != nil {
		t.Fatal(err)
	}
	tooSmall := regexp.MustCompile(`memory: "?5`) // a schema cannot compare sizes
	values := []string{
		"a", "Ab-9_x", "a-", "\"\"", "\"5\"", "5", "0", "-1", "1.5", "4294967295", "4294967296", "true", "null", "[]", "[a, b]", "[a, 5]", "[\"\"]", "{}",
		"{A: 1}", "{A: x, B: true}", "{A: null}", "{A: [1]}", "{9A: 1}", "{a.b/c: x y}", "{\"a b\": x}", "{\"\": 1}", "go", "lambda", "isolated",
		"64MiB", "64 mb", "1g", "0MiB", "64Mib", "64MM", "30s", "1m30s", "500ms", "0s", "0h0m", "1.5s", ".5s", "-5s", "100us", "1d",
		"../x", "a/../b", "/x", "a/b", "a..b", "ä",
	}
	keys := slices.Sorted(maps.Keys(fileSchema()["properties"].(setting.Schema)))
	check := func(t *rapid.T, text string) {
		_, parsed := Parse("f", []byte(text))
		valid := schema.Validate(document(t, text))
		if (parsed == nil) != (valid == nil) {
			t.Fatalf("%s\nparser: %v\nschema: %v", text, parsed, valid)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		chosen := rapid.SliceOfNDistinct(rapid.SampledFrom(append(keys, "other")), 1, 3, rapid.ID).Draw(t, "keys")
		var b strings.Builder
		for _, key := range chosen {
			b.WriteString(key + ": " + rapid.SampledFrom(values).Draw(t, "value") + "\n")
		}
		if strings.Contains(b.String(), "min:") && strings.Contains(b.String(), "max:") || tooSmall.MatchString(b.String()) {
			t.Skip("no schema can compare two numbers")
		}
		check(t, b.String())
	})
	// Also try every key with every value.
	for _, key := range keys {
		for _, value := range values {
			_, parsed := Parse("f", []byte(key+": "+value+"\n"))
			valid := schema.Validate(document(t, key+": "+value+"\n"))
			if (parsed == nil) != (valid == nil) && !tooSmall.MatchString(key+": "+value) {
				t.Errorf("%s: %s\nparser: %v\nschema: %v", key, value, parsed, valid)
			}
		}
	}
	if err := schema.Validate(document(t, whole)); err != nil {
		t.Error(err)
	}
}
