package trigger

import (
	"fmt"
	goformat "go/format"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/test/testenv"
)

// TestGeneratedClientTypes generates the API's structs, so that the client does not have
// to import this package.
func TestGeneratedClientTypes(t *testing.T) {
	t.Parallel()
	source, err := goformat.Source([]byte(`// Code generated from the settings in events/trigger by make generate. DO NOT EDIT.

package wire

import "encoding/json"

// TriggerSpec holds the settings of a trigger. It must name exactly one event source.
// A zero field selects the default.
type TriggerSpec struct {
` + goFields(triggerSpec()) + `}

// SourceSpec holds the settings of a source. A zero field selects the default.
type SourceSpec struct {
` + goFields(AllSourceSettings()) + "}\n"))
	if err != nil {
		t.Fatal(err)
	}
	testenv.Generated(t, "../../node/client/wire/trigger_gen.go", string(source))
}

func triggerSpec() setting.List {
	return append(setting.List{{Name: "function", Value: new(string), Help: "function to call: NAME[:QUALIFIER], or connection/NAME"}}, AllSettings()...)
}

func goFields(settings setting.List) string {
	var b strings.Builder
	for _, s := range settings {
		name := strings.Replace(strings.ToUpper(s.Name[:1])+s.Name[1:], "Cors", "CORS", 1)
		typ := fmt.Sprintf("%T", s.Get())
		switch s.Type() {
		case "duration":
			name, typ = name+"MS", "uint64"
		case "size":
			name, typ = name+"Bytes", "uint64"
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
