package trigger

import (
	goformat "go/format"
	"testing"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/test/settingtest"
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
` + settingtest.GoFields(triggerSpec()) + `}

// SourceSpec holds the settings of a source. A zero field selects the default.
type SourceSpec struct {
` + settingtest.GoFields(AllSourceSettings()) + "}\n"))
	if err != nil {
		t.Fatal(err)
	}
	testenv.Generated(t, "../../node/client/wire/trigger_gen.go", string(source))
}

func triggerSpec() setting.List {
	return append(setting.List{{Name: "function", Value: new(string), Help: "function to call: NAME[:QUALIFIER]. Or connection/NAME, or a source as KIND/NAME"}}, AllSettings()...)
}
