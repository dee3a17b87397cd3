package cli

import (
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
