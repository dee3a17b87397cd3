package builder

import (
	"os/exec"
	"strings"
	"testing"
)

func TestGoSDKRequiresTheModulesThatItIsTestedWith(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.}}{{end}}{{end}}",
		coveyModule+"/plugins/grpcplugin", coveyModule+"/plugins/sdk/go").Output()
	if err != nil {
		t.Fatal(err)
	}
	for module := range strings.Lines(string(out)) {
		if !strings.Contains(sdkModule, module) {
			t.Fatalf("sdkModule lacks %s", module)
		}
	}
}
