// Package settingtest turns declared settings into Go source and JSON Schema, for the tests that
// write and check generated files.
package settingtest

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"strings"

	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/setting"
)

// FileSchema describes the setting's YAML key. YAML has units, and it allows a single
// string in place of a list.
func FileSchema(s setting.Setting) setting.Schema {
	out := setting.Schema{"type": "string"}
	if s.Choices != nil {
		out["enum"] = s.Choices
	}
	switch s.Type() {
	case "bool":
		out["type"] = "boolean"
	case "int":
		out = setting.Schema{"type": "integer", "minimum": s.Min, "maximum": cmp.Or(s.Max, math.MaxUint32)}
	case "number":
		out = setting.Schema{"type": "number", "minimum": setting.MinNumber, "maximum": s.Max}
	case "json":
		out["type"] = []string{"object", "boolean"}
	case "string":
		out["minLength"] = 1
	case "duration":
		out = setting.Schema{"type": "string", "pattern": clock.DurationSyntax, "not": setting.Schema{"pattern": "^[^1-9]*$|[uµn]s"}}
	case "size":
		out = setting.Schema{"type": []string{"integer", "string"}, "minimum": 1, "pattern": setting.SizeSyntax, "not": setting.Schema{"type": "string", "pattern": "^[^1-9]*$"}}
	case "list":
		out["minLength"] = 1
		out = setting.Schema{"oneOf": []setting.Schema{out, {"type": "array", "items": out}}}
	case "map":
		out = setting.Schema{"type": "object", "propertyNames": setting.Schema{"minLength": 1}, "additionalProperties": setting.Schema{"type": []string{"string", "number", "boolean"}}}
	}
	out["description"] = s.Sentence()
	maps.Copy(out, s.Keywords)
	return out
}

// GoFields returns the source of the settings' fields in a struct of the HTTP API.
func GoFields(l setting.List) string {
	var b strings.Builder
	for _, s := range l {
		var name string
		for part := range strings.SplitSeq(s.Name, ".") {
			name += strings.Replace(strings.ToUpper(part[:1])+part[1:], "Cors", "CORS", 1)
		}
		typ := fmt.Sprintf("%T", s.Get())
		switch s.Type() {
		case "duration":
			name = name + "MS"
			typ = "uint64"
		case "size":
			name = name + "Bytes"
			typ = "uint64"
		case "json":
			typ = "json.RawMessage"
		}
		tag := fmt.Sprintf(`json:"%s,omitempty"`, s.Field())
		if s.Choices != nil && typ == "string" {
			tag += fmt.Sprintf(` enum:"%s"`, strings.Join(s.Choices, ","))
		}
		fmt.Fprintf(&b, "// %s\n%s %s `%s`\n", s.Sentence(), name, typ, tag)
	}
	return b.String()
}
