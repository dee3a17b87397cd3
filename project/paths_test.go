package project

import (
	"strings"
	"testing"
)

func TestWorkspacePatternsHaveAlternatives(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]bool{
		"{libs,apps}/*": true, "{a,{b,apps}}/{api,web}": true, "@(libs|apps)/*": true, "apps/!(docs)": true,
		"{libs,tools}/*": false, "apps/!(docs|api)": false, "apps/* !apps/{api,web}": false,
	} {
		if got := IsMember("/w", "/w/apps/api", strings.Fields(pattern)); got != want {
			t.Errorf("%s: got %t", pattern, got)
		}
	}
}
