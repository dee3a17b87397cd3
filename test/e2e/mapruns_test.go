package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// mapSays is like expect, but looks only at standard error, and returns that.
func (o operator) mapSays(succeed bool, want, format string, args ...any) string {
	o.t.Helper()
	line := fmt.Sprintf(format, args...)
	said, err := run("sh", "-c", `"$0" `+line+` --data-dir "$1" 2>&1 >/dev/null`, coveyBin, o.dir)
	if (err == nil) != succeed || !strings.Contains(said, want) {
		o.t.Fatalf("covey %s: got %s, %v; want success %v and %q", line, said, err, succeed, want)
	}
	return said
}

func TestSmallMapDoesNotWaitForALargeOne(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, MaxConcurrency: 1})
	const slow = `{"op":"note","hold_ms":100}` + "\n"
	large := c.startMap(c.nodes[0])
	large.feedLines(strings.Repeat(slow, 2000))
	large.read(3)
	dir := folder(t, "small.jsonl", strings.Repeat(slow, 3))
	operator{t, c.nodes[0].dir}.mapSays(true, "3 succeeded", "map work %s/small.jsonl", dir)
	found, err := c.client().LookUpInvocations(t.Context(), "default", wire.InvocationLookup{Function: "work"})
	if err != nil || found.Backlog.Waiting > 20 {
		t.Fatalf("the large run has queued %+v, %v", found.Backlog, err)
	}
	large.read(10)
}

func TestMapLeavesTheQuotaToOthers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	o.do("deploy echo %s", builtExample("echo"))
	o.do("queue create orders")
	storage := func() uint64 {
		found, err := c.client().LookUpInvocations(t.Context(), "default", wire.InvocationLookup{Function: "echo"})
		check(t, err)
		return uint64(found.Backlog.UsedBytes)
	}
	testenv.Until(t, "the code counts", func() bool { return storage() > 0 })
	before := storage()
	o.do("app limits default --max-storage %d", before+4<<20)
	var files []string
	for i := range 40 {
		files = append(files, fmt.Sprint("in/", i), fmt.Sprintf("%q\n", strings.Repeat(fmt.Sprint(i%10), 256<<10)))
	}
	dir := folder(t, files...)
	o.mapSays(true, "40 succeeded", "map echo %[1]s/in --out-dir %[1]s/out", dir)
	o.mapSays(true, "40 succeeded", "map echo %s/in", dir)
	o.do("queue send orders -d 1")
	testenv.Until(t, "the results are freed", func() bool { return storage() < before+256<<10 })
}

func TestMapBetweenBuckets(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	o.do("deploy echo %s", builtExample("echo"))
	o.do("bucket create files")
	long := fmt.Sprintf("%q", strings.Repeat("x", 100<<10))
	dir := folder(t, "a.json", "1", "b.json", long, "new.json", "2")
	o.do("object copy %s/a.json files:in/a.json", dir)
	o.do("object copy %s/b.json files:in/sub/b.json", dir)
	const again = "map echo files:in/ --out-dir files:in/out --resume copy"
	o.mapSays(true, "2 succeeded and 0 failed", again)
	o.expect(true, long, "object copy files:in/out/sub/b.json -")
	o.mapSays(false, "is not empty", "map echo files:in/ --out-dir files:in/out")
	o.mapSays(true, "2 had finished earlier", again)
	o.do("object copy %s/new.json files:in/a.json", dir)
	o.mapSays(true, "1 had finished earlier", again)
	o.do("map echo files:in/out/ --out-dir %s/out", dir)
	if got, err := os.ReadFile(filepath.Join(dir, "out", "a.json")); err != nil || !strings.Contains(string(got), "2") {
		t.Errorf("the changed object has the result %q, %v", got, err)
	}
	o.do("object delete files:in/a.json")
	o.mapSays(false, "belong to none of these inputs", again)
	o.mapSays(true, "1 succeeded", "map echo %s/b.json --out-dir files:uploaded", dir)
	o.expect(true, long, "object copy files:uploaded/b.json -")
	o.mapSays(false, "has no bucket", "map echo missing:in/")
}

const mapScript = `
import covey, os, pathlib, sys

address = os.environ.pop("COVEY_ADDR")
try:
    sys.exit(f"without an address, it has returned {list(covey.map('square', [2]))}")
except covey.Error as e:
    assert e.type == "NotConfigured", e
assert list(covey.map("square", [2], flags=["--addr", address])) == [4]
os.environ["COVEY_ADDR"] = address
assert list(covey.map("square", range(50))) == [n * n for n in range(50)]
assert sum(covey.map("square", (n for n in range(1000)), batch=32, progress=True)) == 332833500
assert list(covey.map("square", pathlib.Path("inputs"))) == [9]
first, error = covey.map("square", [2, "a"], return_exceptions=True)
assert (first, error.type, error.platform) == (4, "TypeError", False), error
endless = covey.map("square", iter(range(10**9)))
assert next(endless) == 0
endless.close()
for name, inputs, want in ("missing", [1], "missing"), ("square", (1 // n for n in (1, 0)), "by zero"), ("square", [None], "input 0"):
    try:
        sys.exit(f"{name} has returned {list(covey.map(name, inputs))}")
    except Exception as e:
        assert want in str(e), e
`

func TestIntegrationMapOfATypoItsFixAndFromPython(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	python := testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	const handler = "def handler(e, context):\n    return [n * n for n in e] if isinstance(e, list) else e * %s\n"
	dir := folder(t, "in.jsonl", strings.Repeat("2\n", 400), "inputs/three.json", "3")
	o.do("deploy square %s", folder(t, "main.py", fmt.Sprintf(handler, "typo")))
	said := o.mapSays(false, "--retry first", "map square %s/in.jsonl --resume first", dir)
	if !strings.Contains(said, `|   File "/var/task/main.py", line 2`) {
		t.Errorf("the first error has no log:\n%s", said)
	}
	calls, err := c.client().Invocations(t.Context(), wire.InvocationQuery{})
	if err != nil || len(calls.Items) > 0 {
		t.Errorf("the run has left %+v, %v", calls, err)
	}
	if status, _ := covey("status", "--data-dir", o.dir); strings.Contains(status, "dead letter") {
		t.Errorf("the status is:\n%s", status)
	}
	o.do("deploy square %s", folder(t, "main.py", fmt.Sprintf(handler, "e")))
	o.mapSays(true, "400 succeeded and 0 failed", "map square %s/in.jsonl --retry first", dir)

	sdk, err := filepath.Abs("../../plugins/sdk/python")
	check(t, err)
	script := exec.CommandContext(t.Context(), python, "-B", "-W", "error", "-c", mapScript)
	script.Dir = dir
	script.Env = append(environment(), "PYTHONPATH="+sdk, "COVEY_BIN="+coveyBin, "COVEY_ADDR="+c.nodes[0].api, "COVEY_TOKEN="+c.token)
	if out, err := script.CombinedOutput(); err != nil || strings.Contains(string(out), "Warning") {
		t.Errorf("covey.map: %v\n%s", err, out)
	}
}
