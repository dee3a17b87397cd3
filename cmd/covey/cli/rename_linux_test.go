package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestOnATerminalADeployAsksAboutARename(t *testing.T) {
	t.Parallel()
	address, token, stop, err := startEvents(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stop() }()
	dir := testenv.Tree(t, map[string]string{"main.py": "def handler(e, c): pass"})
	for _, step := range []struct{ name, answers, want string }{
		{"bill", "", "new function bill"},
		{"charge", "no\nno\n", "nothing was changed"},
		{"charge", "yes\n", "removed function bill"},
		{"pay", "no\nyes\n", "new trigger pay"},
	} {
		manifest := strings.ReplaceAll("name: NAME\ntriggers: {NAME: {stream: sales}}", "NAME", step.name)
		if err := os.WriteFile(filepath.Join(dir, "covey.yaml"), []byte(manifest), 0o644); err != nil {
			t.Fatal(err)
		}
		_, _, said := runAt(t, address, token, terminalWith(t, step.answers), "deploy "+dir)
		if !strings.Contains(said, step.want) || strings.Count(said, "[y/N]") != strings.Count(step.answers, "\n") {
			t.Errorf("%+v:\n%s", step, said)
		}
	}
}
