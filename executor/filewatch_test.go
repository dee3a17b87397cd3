package executor

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

func TestUploadIsReportedEvenIfItsInstanceStopsAtOnce(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.written = func(q sandbox.WrittenQuery) (found sandbox.Written) {
			if !q.Ready.IsZero() {
				found.File = "/app/uploads/cat.png"
			}
			return found
		}
	}, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Runtime = runtimeinfo.HTTP })
		if err := r.call(t.Context(), spec, "x"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := r.Restart(t.Context(), spec.App, spec.Function); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := fmt.Sprint(r.Warnings()); !strings.Contains(got, `writes the file "/app/uploads/cat.png"`) {
			t.Errorf("the warnings are %s", got)
		}
	})
}
