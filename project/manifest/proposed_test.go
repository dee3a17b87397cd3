package manifest

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestProposedSettingsJoinTheOthers(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"", "env: {}", "env: {A: b}\n", "env:  # mine\n    # why\n    A: b\nmemory: 64MiB\n", "# mine\nruntime: exec\n"} {
		text := []byte(before)
		for _, s := range []wire.ProposedSetting{
			{Name: "runtime", Value: "http", Reason: "a file\ndomains: [example.com]"},
			{Name: "command", Value: "sh -c 'a: b #c'"},
			{Name: "env.PORT", Value: "8000"},
		} {
			var err error
			if text, err = Set(text, s); err != nil {
				t.Fatalf("%q: %v\n%s", before, err, text)
			}
		}
		m, _ := Parse(FileName, text)
		if m.Runtime != "http" || m.Command != "sh -c 'a: b #c'" || m.Env["PORT"] != "8000" || len(m.Domains) > 0 {
			t.Errorf("%q became:\n%s", before, text)
		}
		for _, kept := range []string{"A: b", "# mine", "# why"} {
			if strings.Contains(before, kept) && !strings.Contains(string(text), kept) {
				t.Errorf("%q has lost %q:\n%s", before, kept, text)
			}
		}
	}
}
