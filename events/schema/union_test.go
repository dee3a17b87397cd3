package schema

import (
	"fmt"
	"strings"
	"testing"
)

func TestRecursiveUnionsAcceptDeepDocuments(t *testing.T) {
	t.Parallel()
	const content = `"content": {"items": {"$ref": "#"}}`
	for name, c := range map[string]struct{ alternative, tag string }{
		"const":                   {`{"properties": {"type": {"const": "KIND"}, ` + content + `}}`, `"type": "k9"`},
		"enum behind a reference": {`{"$defs": {"tag": {"enum": ["KIND"]}}, "properties": {"type": {"$ref": "#/$defs/KIND/$defs/tag"}, ` + content + `}}`, `"type": "k9"`},
		"inherited":               {`{"allOf": [{"properties": {` + content + `}}, {"properties": {"type": {"const": "KIND"}}}]}`, `"type": "k9"`},
		"required member":         {`{"required": ["KIND"], "properties": {` + content + `}}`, `"k9": 1`},
	} {
		var references, definitions []string
		for i := range 10 {
			kind := fmt.Sprint("k", i)
			references = append(references, `{"$ref": "#/$defs/`+kind+`"}`)
			definitions = append(definitions, `"`+kind+`": `+strings.ReplaceAll(c.alternative, "KIND", kind))
		}
		nest := func(leaf string) []byte {
			return []byte(strings.Repeat(`{`+c.tag+`, "content": [`, 25) + leaf + strings.Repeat("]}", 25))
		}
		for _, keyword := range []string{"oneOf", "anyOf"} {
			var v Validator
			text := fmt.Sprintf(`{%q: [%s], "$defs": {%s}}`, keyword, strings.Join(references, ","), strings.Join(definitions, ","))
			if err := v.Validate(t.Context(), text, nest("")); err != nil {
				t.Errorf("%s, %s: %v", name, keyword, err)
			}
			err := v.Validate(t.Context(), text, nest(`{"type": "video"}`))
			if err == nil || !strings.HasPrefix(err.Error(), strings.Repeat("/content/0", 25)) {
				t.Errorf("%s, %s: got %v, want an error about the innermost value", name, keyword, err)
			}
		}
	}
}
