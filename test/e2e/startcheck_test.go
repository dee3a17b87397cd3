package e2e

import (
	"archive/zip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// folder writes files, given as pairs of name and content, to a new directory.
func folder(t *testing.T, pairs ...string) string {
	t.Helper()
	dir := t.TempDir()
	for i := 0; i < len(pairs); i += 2 {
		path := filepath.Join(dir, pairs[i])
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(pairs[i+1]), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// The node that takes the deploys cannot run them, so it asks the other.
func TestIntegrationBrokenFunctionsFailAtDeploy(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newClusterWith(t, 2, func(i int) []string { return [][]string{{"--runtimes", "go"}, {"--node-memory", "2GiB"}}[i] })
	cl := c.once(c.nodes[1])
	command := func(args ...string) (string, error) { return covey(append(args, "--data-dir", c.nodes[0].dir)...) }
	const good = "import os\ndef handler(e, c): return word\nword = os.environ['A'] + os.environ.get('B', '')"
	answers := func(want string) error {
		reply, err := cl.Invoke(t.Context(), &client.Call{Function: "f"})
		if err == nil && string(reply.Body) != want {
			err = fmt.Errorf("got %q, want %q", reply.Body, want)
		}
		return err
	}
	testenv.Poll(t, func() error {
		_, err := command("deploy", "f", folder(t, "main.py", good), "-e", "A=old", "--set", "startTimeout=50s")
		return err
	})
	testenv.Poll(t, func() error { return answers("old") })
	before, _ := command("function", "versions", "f", "-o", "json")
	var done atomic.Bool
	var caller sync.WaitGroup
	stop := func() { done.Store(true); caller.Wait() }
	defer stop()
	caller.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); !done.Load(); <-tick {
			if err := answers("old"); err != nil {
				t.Errorf("the old version: %v", err)
			}
		}
	})
	refused := func(want string, args ...string) {
		t.Helper()
		_, err := command(args...)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 || strings.Count(err.Error(), want) != 1 || strings.Contains(err.Error(), "importlib") {
			t.Errorf("want exit code 1 and %q once, got %v", want, err)
		}
	}
	for _, tc := range []struct{ file, code, flags, want string }{
		{"main.py", "def handler(:", "", "invalid syntax"},
		{"main.py", "import nope", "", "No module named 'nope'"},
		{"main.py", "app = 1", "--keep-live", "has no handler"},
		{"main.py", good, "", "KeyError: 'A'"},
		{"main.py", "exit('no database')", "", "no database"},
		{"main.py", "import time; time.sleep(600)", "--set startTimeout=200ms", "not ready within 200ms"},
		{"main.py", "import time; x = b'x' * (128 << 20); time.sleep(600)", "--memory 32MiB", "memory limit of 32MiB"},
		{"main.py", good, "--memory 10GiB --no-check", "the largest node has 2048 MiB"},
		{"index.js", "require('nope')", "", "Cannot find module 'nope'"},
		{"index.mjs", "export const handler = {}", "", "exports no function"},
		{"index.js", "exports.handler = () => 1; Promise.reject(new Error('no database'))", "", "no database"},
		{"index.ts", "type A = 1\n\n\nthrow new Error('early')", "", "index.ts:4"},
		{"lambda_function.py", "import nope", "--runtime lambda", "No module named 'nope'"},
		{"index.js", "require('nope')", "--runtime lambda", "Cannot find module 'nope'"},
		{"serve", "#!/bin/sh\nexit 3", "--runtime http", "status 3 before listening"},
		{"run", "#!/usr/bin/nope", "", "needs the interpreter"},
		{"f.wasm", "text", "", "not a version 1 WebAssembly module"},
	} {
		dir := folder(t, tc.file, tc.code, "covey.yaml", "startTimeout: 50s\ntriggers: {web: {route: /f}}")
		refused(tc.want, append([]string{"deploy", "f", dir, "--yes"}, strings.Fields(tc.flags)...)...)
	}
	refused("KeyError: 'A'", "function", "update", "f", "--unset", "env.A")
	refused("KeyError: 'A'", "deploy", "first", folder(t, "main.py", good), "--set", "startTimeout=50s")
	stop()
	after, _ := command("function", "versions", "f", "-o", "json")
	triggers, err := cl.Triggers(t.Context(), "default", "")
	if _, absent := command("function", "show", "first"); after != before || err != nil || len(triggers) > 0 || absent == nil {
		t.Errorf("failed deploys left something behind: %s, %v, %v, %v", after, triggers, err, absent)
	}

	out, err := command("function", "update", "f", "-e", "B=secret", "--memory", "64MiB", "-o", "json")
	const changes = `"changes":[{"setting":"env.B","to":"(redacted)"},{"setting":"memory","to":"64MiB"}]`
	if !strings.Contains(strings.Join(strings.Fields(out), ""), changes) || strings.Contains(out, "secret") {
		t.Errorf("update: %s, %v", out, err)
	}
	testenv.Poll(t, func() error { return answers("oldsecret") })
	out, err = command("function", "download", "f", "-")
	if code, bad := zip.NewReader(strings.NewReader(out), int64(len(out))); bad != nil {
		t.Errorf("download: %v", errors.Join(err, bad))
	} else if got, _ := fs.ReadFile(code, "main.py"); string(got) != good {
		t.Errorf("downloaded %q", got)
	}
	if _, err := command("function", "update", "f", "--unset", "env.A", "--no-check"); err != nil {
		t.Error(err)
	}
}

func TestIntegrationCodeRunsAsUnderPlainInterpreters(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	cl := c.once(c.nodes[0])
	const (
		handler = "\ndef handler(e, c): return word"
		onLoop  = "import asyncio\nloop = asyncio.get_event_loop()\nasync def f(e, c): return 'quail' * (loop is asyncio.get_running_loop())\n"
		waits   = "const word = await 'quail'; export const handler = async () => word"
	)
	deploy := func(t *testing.T, name string, files ...string) {
		t.Helper()
		if _, err := covey("deploy", name, folder(t, files...), "--set", "startTimeout=50s", "--memory", "128MiB", "--data-dir", c.nodes[0].dir); err != nil {
			t.Fatal(err)
		}
	}
	answers := func(name string) error {
		reply, err := cl.Invoke(t.Context(), &client.Call{Function: name, Body: []byte("{}")})
		if err == nil && !strings.Contains(string(reply.Body), "quail") {
			err = fmt.Errorf("got %q", reply.Body)
		}
		return err
	}
	for name, files := range map[string][]string{
		"python-file":    {"main.py", "word = open('data').read()" + handler, "data", "quail"},
		"var-tmp":        {"main.py", "word = open('/var/tmp/quail', 'w').name" + handler},
		"loop":           {"main.py", onLoop + "handler = f"},
		"wrapped-loop":   {"main.py", onLoop + "handler = lambda e, c: f(e, c)"},
		"closed-loop":    {"main.py", "import asyncio\nasync def handler(e, c): return 'quail'\nasyncio.run(handler(0, 0))"},
		"pth":            {"main.py", "from bird import word" + handler, "vendor/a.pth", "more", "vendor/more/bird.py", "word = 'quail'"},
		"lambda-pth":     {"main.py", "from bird import word" + handler, "a.pth", "more", "more/bird.py", "word = 'quail'", "covey.yaml", "runtime: lambda\nhandler: main.handler"},
		"exec-pth":       {"run", "#!/usr/bin/python3\nimport bird", "vendor/a.pth", "more", "vendor/more/bird.py", "print('quail')", "covey.yaml", "runtime: exec\ncommand: run"},
		"sibling":        {"app/main.py", "from bird import word" + handler, "app/bird.py", "word = 'quail'", "covey.yaml", "runtime: python\nhandler: app/main.handler"},
		"shadowing":      {"main.py", "from csv import word" + handler, "csv.py", "word = 'quail'"},
		"child":          {"main.py", "import subprocess, sys\nword = subprocess.check_output([sys.executable, '-m', 'bird'])" + handler, "vendor/bird.py", "print('quail')"},
		"node-file":      {"index.js", "exports.handler = () => require('fs').readFileSync('data')", "data", "quail", "package.json", "\ufeff{}"},
		"await":          {"index.js", waits},
		"lambda-await":   {"index.js", waits, "covey.yaml", "runtime: lambda"},
		"response":       {"index.js", "exports.handler = async () => Response.json('quail')"},
		"worker":         {"index.js", "export default { fetch: () => new Response('quail') }", "package.json", `{"type": "commonjs"}`},
		"late-rejection": {"index.js", "exports.handler = async () => { Promise.reject(new Error('late')); return 'quail' }"},
	} {
		t.Run(name, func(t *testing.T) {
			deploy(t, name, files...)
			if err := errors.Join(answers(name), answers(name), answers(name)); err != nil {
				t.Error(err)
			}
		})
	}
	t.Run("bytecode of a web app", func(t *testing.T) {
		// The server exits, and is started again, until it finds the bytecode.
		dir := folder(t, "bird.py", "", "covey.yaml", "runtime: http\ncommand: python3 app.py", "app.py", `import bird, os, wsgiref.simple_server as s
bird.__loader__.get_data(bird.__spec__.cached)
s.make_server('127.0.0.1', int(os.environ['PORT']), lambda env, start: start('200 OK', []) and [b'quail']).serve_forever()`)
		c.covey("deploy", "web", dir, "--no-check", "--data-dir", c.nodes[0].dir)
		testenv.Poll(t, func() error { return answers("web") })
	})
}
