package e2e

import (
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// The engine stops a module only in a loop, so the node must kill one that recurses. With a
// single slot, the next call succeeds only if it did.
func TestEndlessModulesTimeOut(t *testing.T) {
	t.Parallel()
	o := operator{t, newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "wasm"} }).nodes[0].dir}
	o.do("deploy f ../../plugins/runtime/wasm/testdata/probe.wasm --timeout 500ms --set startTimeout=50s --max-instances 1 --concurrency 1")
	const loop, recurse, nothing = "l", "r", "0"
	answers := func() error {
		_, err := covey("invoke", "f", "--data="+nothing, "--data-dir", o.dir)
		return err
	}
	testenv.Poll(t, answers)
	for _, event := range []string{loop, recurse} {
		o.expect(false, "timed out", "invoke f -d %s", event)
		testenv.Poll(t, answers)
	}
}
