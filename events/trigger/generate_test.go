package trigger

import (
	"encoding/json"
	"fmt"
	goformat "go/format"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/notify"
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
	return append(setting.List{{Name: "function", Value: new(string), Help: "function to call: NAME[:QUALIFIER], or endpoint/NAME"}}, AllSettings()...)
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
		fmt.Fprintf(&b, "// %s\n%s %s `json:\"%s,omitempty\"`\n", s.Sentence(), name, typ, s.Field())
	}
	return b.String()
}

// TestGeneratedOpenAPI generates the parts of openapi.yaml that lie between markers.
func TestGeneratedOpenAPI(t *testing.T) {
	t.Parallel()
	const path = "../../node/api/openapi.yaml"
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text := string(raw)
	for name, settings := range map[string]setting.List{"trigger": triggerSpec(), "source": AllSourceSettings(), "endpoint": notify.Settings(new(clusterpb.Endpoint))} {
		begin, end := "# Begin generated "+name+" settings.", "# End generated settings."
		lines := []string{begin}
		for _, s := range settings {
			property, err := json.Marshal(s.APISchema())
			if err != nil {
				t.Fatal(err)
			}
			lines = append(lines, s.Field()+": "+string(property))
		}
		region := regexp.MustCompile("(?s)" + begin + ".*?" + end)
		if !region.MatchString(text) {
			t.Fatalf("%s has no line %q", path, begin)
		}
		text = region.ReplaceAllLiteralString(text, strings.Join(append(lines, end), "\n        "))
	}
	testenv.Generated(t, path, text)
}
