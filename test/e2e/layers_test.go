package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationLayersAppearAtOpt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	o, zips := operator{t, newCluster(t, 1).nodes[0].dir}, t.TempDir()
	zipOf := func(name string, files ...string) string {
		shell(t, `cd "$1"; /usr/bin/python3 -m zipfile -c "$2" *`, folder(t, files...), filepath.Join(zips, name))
		return filepath.Join(zips, name)
	}
	base := zipOf("base.zip", "python/shared.py", "WORD = 'base'", "data.txt", "seed", "bin/tool", "#!/bin/sh\necho tool",
		"wrap", "#!/bin/sh\nWRAPPED=yes exec \"$@\"", "nodejs/node_modules/@team/shared/index.js", "exports.word = 'base'")
	layers := " --set layers=" + base + " --set layers=" + folder(t, "python/shared.py", "WORD = 'later'")

	const python = `import os, shared, subprocess
def handler(e, c): return " ".join([shared.WORD, open("/opt/data.txt").read(), subprocess.getoutput(os.getenv("TOOL", "tool")), os.getenv("WRAPPED", "no")])`
	o.do("deploy zip %s --handler app.handler --env AWS_LAMBDA_EXEC_WRAPPER=/opt/wrap"+layers, zipOf("function.zip", "app.py", python))
	o.expect(true, "later seed tool yes", "invoke zip -d {}")
	o.do("deploy native %s --env TOOL=/opt/bin/tool"+layers, folder(t, "main.py", python))
	o.expect(true, "later seed tool no", "invoke native -d {}")
	o.do("deploy module %s --runtime lambda"+layers, folder(t, "index.mjs", "import {word} from '@team/shared'; export const handler = async () => word"))
	o.expect(true, "base", "invoke module -d {}")
	o.do("deploy extended %s --runtime lambda --set waive=extension:telemetry --set layers=%s",
		folder(t, "index.mjs", "export const handler = async () => 1"), folder(t, "extensions/telemetry", "#!/bin/sh"))
	o.expect(true, "1", "invoke extended -d {}")
	testenv.Until(t, "the log names the extension", func() bool { return strings.Contains(o.do("logs extended"), `"telemetry" does not run`) })
	o.expect(false, "missing.zip", "deploy module %s --set layers=missing.zip", folder(t, "index.mjs", ""))
}

// The SDKs are installed through one node, and the other runs the functions.
func TestIntegrationClusterProvidesAWSSDKs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newClusterWith(t, 2, func(i int) []string { return [][]string{{"--runtimes", "exec"}, nil}[i] })
	o, sdk := operator{t, c.nodes[0].dir}, filepath.Join(t.TempDir(), "sdk.zip")
	shell(t, `cd "$1"; mkdir python; cp -r "$2"/boto* "$2"/[djsu]* python; find python/botocore/data/* -maxdepth 0 -type d ! -name sts -exec rm -r {} +
		/usr/bin/python3 -m zipfile -c "$3" python nodejs`,
		folder(t, "nodejs/node_modules/@aws-sdk/client-x/index.js", "exports.from = 'cluster'", "nodejs/node_modules/@aws-sdk/client-x/package.json", `{"version":"3.1.0"}`),
		testenv.Dependency(t, "objects-python"), sdk)
	python := folder(t, "main.py", "import boto3\ndef handler(e, c): return boto3.client('sts').get_caller_identity()['Account'] + boto3.__file__")
	module := folder(t, "index.mjs", "import {from} from '@aws-sdk/client-x'; export const handler = async () => from")
	testenv.Poll(t, func() error { // until the first node knows the second's runtimes
		_, err := covey("deploy", "f", python, "--no-check", "--data-dir", o.dir)
		return err
	})
	const deploy = "deploy f %s --yes --set startTimeout=1m --timeout 2m --runtime %s"
	o.expect(false, "covey runtime aws-sdk install", deploy, python, "python")
	o.expect(false, "covey runtime aws-sdk install", deploy, module, "lambda")

	o.expect(true, "boto3", "runtime aws-sdk install %s", sdk)
	for i, f := range [][3]string{
		{python, "python", "000000000000/var/runtime/"},
		{python, "lambda --handler main.handler", "000000000000/var/runtime/"},
		{module, "nodejs", "cluster"},
		{module, "lambda", "cluster"},
		{folder(t, "main.py", "import boto3\ndef handler(e, c): return boto3.own", "boto3.py", "own = 'mine'"), "python", "mine"},
	} {
		o.do(deploy, f[0], f[1])
		// The second node may still think that the previous version is live.
		operator{t, c.nodes[1].dir}.expect(true, f[2], "invoke f:%d -d {}", i+2)
	}
	o.do("runtime aws-sdk install %s", sdk)
	java := filepath.Join(t.TempDir(), "java.zip")
	shell(t, `cd "$1"; /usr/bin/python3 -m zipfile -c "$2" java`, folder(t, "java/lib/client-1.0.jar", ""), java)
	o.expect(false, "boto3", "runtime aws-sdk install %s", java)
	o.expect(true, "boto3", "runtime aws-sdk")
	o.do("runtime aws-sdk install %s --yes", java)
	o.do("runtime aws-sdk delete --yes")
	o.expect(false, "covey runtime aws-sdk install", deploy, python, "python")
}
