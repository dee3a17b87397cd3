package executor

import (
	"testing"

	"github.com/covey-dev/covey/internal/runtimeinfo"
)

func TestThreadPoolsHaveOneThreadWhereProcessesScale(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		spec       Spec
		image, own string
		want       string
	}{
		{name: "Python", spec: Spec{Runtime: runtimeinfo.Python}, want: "1"},
		{name: "command", spec: Spec{Runtime: runtimeinfo.Exec}, own: "OTHER", want: "1"},
		{name: "web app", spec: Spec{Runtime: runtimeinfo.HTTP}},
		{name: "web app with one call at a time", spec: Spec{Runtime: runtimeinfo.HTTP, Concurrency: 1}, want: "1"},
		{name: "own variable", spec: Spec{Runtime: runtimeinfo.Python}, own: "MKL_NUM_THREADS"},
		{name: "variable of the image", spec: Spec{Runtime: runtimeinfo.Exec}, image: "OMP_NUM_THREADS"},
	} {
		defaults := map[string]string{c.image: "4"}
		sizeThreadPools(&c.spec, defaults, map[string]string{c.own: "4"})
		if got := defaults["OMP_THREAD_LIMIT"]; got != c.want || defaults[c.image] != "4" {
			t.Errorf("%s: got %v", c.name, defaults)
		}
	}
}
