package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/test/testenv"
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

// TestSchemaAndParserAgree tries every key with valid and invalid values, then every
// pair of keys with valid ones.
func TestSchemaAndParserAgree(t *testing.T) {
	t.Parallel()
	schema, err := jsonschema.NewCompiler().Compile(schemaFile)
	if err != nil {
		t.Fatal(err)
	}
	// A schema cannot compare sizes or durations, so it may admit one that the parser finds out of range.
	outOfRange := regexp.MustCompile(`^(f:\d+:\d+: \w+: must be at (least|most) \d+[A-Za-z]\w*, not \w+\n?)+$`)
	values := []string{
		"a", "Ab-9_x", "a-", "\"\"", "\"5\"", "5", "0", "-1", "1.5", "4294967295", "4294967296", "true", "null", "[]", "[a, b]", "[a, 5]", "[\"\"]", "{}",
		"{A: 1}", "{A: x, B: true}", "{A: null}", "{A: [1]}", "{9A: 1}", "{a.b/c: x y}", "{\"a b\": x}", "{\"\": 1}", "go", "lambda", "isolated",
		"64MiB", "64 mb", "1g", "0MiB", "64Mib", "64MM", "30s", "1m30s", "500ms", "0s", "0h0m", "1.5s", ".5s", "-5s", "100us", "1d",
		"../x", "a/../b", "/x", "a/b", "a..b", "ä",
	}
	keys := slices.Sorted(maps.Keys(functionSchema()["properties"].(setting.Schema)))
	accepts := func(text string) bool {
		_, parsed := Parse("f", []byte(text))
		valid := schema.Validate(document(t, text))
		if (parsed == nil) != (valid == nil) && !outOfRange.MatchString(fmt.Sprint(parsed)) {
			t.Errorf("%s\nparser: %v\nschema: %v", text, parsed, valid)
		}
		return parsed == nil || valid == nil
	}
	lines := map[string][]string{"burst": {"burst: 5\n"}} // invalid without a rate
	for _, key := range append(keys, "other") {
		for _, value := range values {
			if line := key + ": " + value + "\n"; accepts(line) {
				lines[key] = append(lines[key], line)
			}
		}
		lines[key] = lines[key][:min(len(lines[key]), testenv.Size(1, len(values)))]
	}
	for i, first := range keys {
		for _, second := range keys[:i] {
			if first == "minInstances" && second == "maxInstances" {
				continue // a schema cannot compare two numbers
			}
			for _, a := range lines[first] {
				for _, b := range lines[second] {
					accepts(a + b)
				}
			}
		}
	}
	if err := schema.Validate(document(t, whole)); err != nil {
		t.Error(err)
	}
}
