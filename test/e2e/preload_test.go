package e2e

import (
	"slices"
	"strings"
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
	const unset = "defaultdefault" // the columns MEMORY and TIMEOUT
	has := func(concurrency, memory, process string) {
		t.Helper()
		o.expect(true, `"concurrency": `+concurrency+",", "function show f -o json")
		if versions := strings.Split(o.do("function versions f"), "\n"); !slices.ContainsFunc(versions, func(row string) bool {
			return strings.Contains(row, "live") && strings.Contains(strings.ReplaceAll(row, " ", ""), memory)
		}) {
			t.Fatalf("the live version lacks the memory %s: %q", memory, versions)
		}
		o.expect(true, process, "invoke f -d {}")
	}
	for _, runtime := range []string{"python", "lambda"} {
		o.do("deploy f %s --runtime %s --handler main.handler --set preload=true", code, runtime)
		has("64", unset, "fork")
	}

	o.do("function update f --set preload=false")
	has("1", unset, "same process")

	o.do("function update f --memory 300MiB")
	o.do("function update f --set preload=true")
	has("64", "300MiB", "fork")
}
