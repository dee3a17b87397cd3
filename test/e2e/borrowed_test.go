package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationOrdinaryUserLendsAMachine(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "setpriv")
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	dir := folder(t, "square/main.py", "def handler(event, context):\n    return event * event\n", "numbers.jsonl", "2\n3\n", "secret", "one",
		"square/covey.yaml", "name: square\nnodeSelector: {pool: desks}\nsecrets: [KEY]\n")
	source := filepath.Join(dir, "square")
	setSecret := func(value string) {
		t.Helper()
		check(t, os.WriteFile(filepath.Join(dir, "secret"), []byte(value), 0o600))
		o.do("secret set KEY --from-file %s/secret", dir)
	}
	setSecret("one")
	o.do("deploy %s", source)
	o.expect(false, "a node with pool=desks", "invoke square -d 4")

	desk := newNode(t, "desk")
	desk.bin = launcher(t, "setpriv --reuid 4243 --regid 4243 --clear-groups --pdeathsig keep")
	shell(t, `install -d -o 4243 "$1"; chmod a+x "$1/.." "$1/../.." "$2"`, desk.dir, filepath.Dir(coveyBin))
	desk.start("--node-label", "pool=desks", "--join", strings.TrimSpace(o.do("token create --kind join --ephemeral")))
	o.expect(true, "4\n9\n", "map square %s/numbers.jsonl", dir)
	o.expect(true, "16", "invoke square -d 4")

	desk.stop()
	testenv.Eventually(t, "the desk has gone", func() error {
		_, err := covey("deploy", source, "--env", "ROUND=2", "--data-dir", o.dir)
		return err
	})
	o.expect(true, "a node with pool=desks", "describe square")
	o.do("rollback square --yes")
	setSecret("two")
	c.nodes[0].awaitGoodStatus()
}
