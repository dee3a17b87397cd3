package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestADeployedPipelineFailsWithItsStage(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	var out strings.Builder
	if code := Run(t.Context(), s.env(&out, &out), []string{"deploy", "count", "--command", "grep 1 | wc -l"}); code != ExitOK {
		t.Fatal(&out)
	}
	s.want(ExitOK, "invoke count -d 1", "^1\n")
	s.want(ExitFunction, "invoke count -d 2", "stage `grep 1` exited with 1.*finds nothing")
}

func TestAPipelineFailsItsCallWhereverItStands(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "pattern"), []byte("1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for name, args := range map[string][]string{
		"argument": {"--command", `echo "$(grep 1 | wc -l)"`},
		"files":    {dir, "--runtime", "exec", "--command", `sh -c "grep -f pattern | wc -l"`},
	} {
		var out strings.Builder
		if code := Run(t.Context(), s.env(&out, &out), append([]string{"deploy", name}, args...)); code != ExitOK {
			t.Fatal(&out)
		}
		s.want(ExitOK, "invoke "+name+" -d 1", "^1\n")
		s.want(ExitFunction, "invoke "+name+" -d 2", "stage `grep .*` exited with 1")
	}
}
