package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestTheShellCompletesFlags(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"node list --output":   "json\n",
		"invoke f --priority":  "high\n",
		"new f --template":     "python\n",
		"trigger create --set": "maxAge=",
	} {
		for _, request := range []string{cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd} {
			args := append(strings.Fields(request+" "+line), "")
			if got := printed(t, args...); !strings.Contains(got, want) {
				t.Errorf("%v: got %q, want %q in it", args, got, want)
			}
		}
	}
}
