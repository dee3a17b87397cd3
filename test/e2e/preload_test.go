package e2e

import (
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationPreloadBringsAndTakesItsDefaults(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	code := folder(t, "main.py", "import os\nIMPORTER = os.getpid()\ndef handler(e, c): return 'same process' if os.getpid() == IMPORTER else 'fork'")
	has := func(concurrency, memory, process string) {
		t.Helper()
		o.expect(true, `"concurrency": `+concurrency+",", "function show f -o json")
		o.expect(true, `"memory_bytes": `+memory+",", "function show f -o json")
		o.expect(true, process, "invoke f -d {}")
	}
	for _, runtime := range []string{"python", "lambda"} {
		o.do("deploy f %s --runtime %s --handler main.handler --set preload=true", code, runtime)
		has("64", "805306368", "fork")
	}

	o.do("function update f --set preload=false")
	has("1", "268435456", "same process")

	o.do("function update f --memory 300MiB")
	o.do("function update f --set preload=true")
	has("64", "314572800", "fork")
}
