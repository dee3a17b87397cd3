package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestOnlyTheFirstDeployAsksWhatIsPublic(t *testing.T) {
	t.Parallel()
	address, token, stop, err := startEvents(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stop() }()
	variables := map[string]string{"COVEY_ADDR": address, "COVEY_TOKEN": token}
	for answer, access := range map[string]string{"yes": "(public)", "no": "(guarded)"} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, fstest.MapFS{"main.py": {Data: []byte("def handler(e, c): pass")}}); err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		for range 2 {
			env := Env{Stdin: terminalWith(t, answer+"\n"), Stdout: &said, Stderr: &said}
			env.LookupEnv = func(name string) (string, bool) { v, ok := variables[name]; return v, ok }
			if Run(t.Context(), env, []string{"deploy", answer, dir, "--domains", answer + ".example"}) != ExitOK {
				t.Fatal(&said)
			}
		}
		for _, want := range []string{"[y/N]", access, "nothing has changed"} {
			if strings.Count(said.String(), want) != 1 {
				t.Errorf("want %q once in:\n%s", want, &said)
			}
		}
	}
}
