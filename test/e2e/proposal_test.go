package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationDeployAcceptsItsProposals(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	const server = `require("http").createServer((q, r) => r.end("served")).listen(`
	for name, project := range map[string]struct {
		files []string
		saved []string
	}{
		"command": {[]string{"server.js", server + "process.env.PORT)"}, []string{"runtime: http", "command: node server.js"}},
		"port": {
			[]string{"server.js", server + `8000, "127.0.0.1")`, "covey.yaml", "# mine\nruntime: http\nstartTimeout: 3s\n"},
			[]string{"# mine", "command: node server.js", `PORT: "8000"`},
		},
		"tight": {[]string{"main.py", "model = b'm' * (210 << 20)\ndef handler(e, c):\n    return len(b'w' * (64 << 20)) and 'served'\n"}, nil},
		"large": {[]string{"main.py", "model = b'm' * (300 << 20)\ndef handler(e, c):\n    return 'served'\n"}, nil},
		"huge":  {[]string{"main.py", "model = b'm' * (800 << 20)\ndef handler(e, c):\n    return 'served'\n"}, nil},
	} {
		dir := folder(t, project.files...)
		manifest := func() string {
			text, _ := os.ReadFile(filepath.Join(dir, "covey.yaml"))
			return string(text)
		}
		before := manifest()
		_, _ = covey("deploy", name+"-unasked", dir, "--data-dir", c.nodes[0].dir) // only the models go live
		if after := manifest(); after != before {
			t.Errorf("%s: without --yes, the deploy wrote:\n%s", name, after)
		}
		c.covey("deploy", name, dir, "--yes", "--data-dir", c.nodes[0].dir)
		for _, want := range project.saved {
			if !strings.Contains(manifest(), want) {
				t.Errorf("%s: covey.yaml lacks %q:\n%s", name, want, manifest())
			}
		}
		if got := c.covey("invoke", name, "-d", "{}", "--data-dir", c.nodes[0].dir); !strings.Contains(got, "served") {
			t.Errorf("%s answered %q", name, got)
		}
	}
	if triggers := c.covey("trigger", "list", "--data-dir", c.nodes[0].dir); strings.Contains(triggers, "public") {
		t.Errorf("a proposal has made something public:\n%s", triggers)
	}
}

func TestIntegrationDeploySaysHowToPackageAModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 1)
	for name, start := range map[string]string{
		"fails":  "raise OSError('could not connect to https://huggingface.co')",
		"caches": "import os\nos.mkdir(os.environ['HOME'] + '/.cache')\nopen(os.environ['HOME'] + '/.cache/model', 'wb').write(b'm' * (20 << 20))",
	} {
		dir := folder(t, "main.py", start+"\ndef handler(e, c): pass\n")
		cmd := exec.CommandContext(t.Context(), coveyBin, "deploy", name, dir, "--data-dir", c.nodes[0].dir)
		cmd.Env = environment()
		said, err := cmd.CombinedOutput()
		if (err != nil) != (name == "fails") || !strings.Contains(string(said), "hf download NAME --local-dir model") {
			t.Errorf("%s: got %v, and the deploy said %s", name, err, said)
		}
	}
}
