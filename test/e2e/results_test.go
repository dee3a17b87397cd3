package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// resultLimit is large enough for a result to take several frames and to be stored as a blob.
const resultLimit = 1 << 20

// producer is a function that answers {"op": "produce", "n": N} with a JSON string of N bytes.
type producer struct {
	runtime      string
	files, flags []string
	// binary is the file to deploy in place of the folder, if any.
	binary string
	// prepare is a script that completes the folder $1. $2 is the conformance program.
	prepare string
	// streams means that a client that reads the response as it arrives gets any size.
	streams bool
}

func producers() []producer {
	const (
		script = "#!/bin/sh\nn=$(tr -dc 0-9)\nprintf '\"'; head -c $((n - 2)) /dev/zero | tr '\\0' x; printf '\"'"
		text   = "const text = (e) => 'x'.repeat((e.n ?? JSON.parse(e.body).n) - 2), quoted = (e) => JSON.stringify(text(e));\n"
		server = text + "require('http').createServer((q, s) => require('stream/consumers').json(q).then(%s, () => s.end())).listen(process.env.PORT);"
		module = `GOOS=wasip1 GOARCH=wasm go build -o "$1/f.wasm" ../../plugins/runtime/stdio/testdata/conformance`
	)
	return []producer{
		{runtime: "go", binary: "f", prepare: `cp "$2" "$1/f"`},
		{runtime: "go", binary: "f", prepare: `cp "$2" "$1/f"`, streams: true, flags: []string{"--env=CONFORMANCE_STREAM=1"}},
		{runtime: "exec", files: []string{"run", script}},
		{runtime: "exec", files: []string{"run", script}, streams: true, flags: []string{"--set=streamOutput=true"}},
		{runtime: "wasm", prepare: module},
		{runtime: "wasm", prepare: module, streams: true, flags: []string{"--set=streamOutput=true"}},
		{runtime: "plugin", prepare: `CGO_ENABLED=0 go build -ldflags='-s -w' -o "$1/f" ./testdata/producer`, flags: []string{"--set=command=./f"}},
		{runtime: "python", files: []string{"main.py", `def handler(e, c): return b'"%s"' % (b"x" * (e["n"] - 2))`}},
		{runtime: "python", files: []string{"main.py", `def handler(e, c): yield from (b'"', b"x" * (e["n"] - 2), b'"')`}, streams: true},
		{runtime: "nodejs", files: []string{"index.js", text + "exports.handler = async (e) => quoted(e);"}},
		{runtime: "nodejs", files: []string{"index.js", text + "exports.handler = async function* (e) { yield quoted(e); };"}, streams: true},
		{runtime: "lambda", files: []string{"index.js", text + "exports.handler = async (e) => text(e);"}},
		{runtime: "lambda", files: []string{"index.js", text + "exports.handler = awslambda.streamifyResponse(async (e, s) => { s.end(quoted(e)); });"}, streams: true},
		{runtime: "http", flags: []string{"--set=command=node s.js"}, files: []string{"s.js", fmt.Sprintf(server, "(e) => s.end(quoted(e))")}},
		{runtime: "http", flags: []string{"--set=command=node s.js"}, files: []string{"s.js", fmt.Sprintf(server, "(e) => { s.write(quoted(e)); s.end(); }")}, streams: true},
		{runtime: "workerd", files: []string{
			"wrangler.json", `{"name": "workerd", "main": "index.js", "compatibility_date": "2026-01-01", "workers_dev": false}`,
			"index.js", text + "export default { fetch: async (q) => new Response(quoted(await q.json())) };",
		}},
		{runtime: "azure", files: []string{
			"host.json", `{"version": "2.0", "extensions": {"http": {"routePrefix": ""}}}`, "package.json", "{}",
			"f/function.json", `{"bindings": [{"type": "httpTrigger", "direction": "in", "name": "q", "authLevel": "anonymous", "route": "{*any}"},
				{"type": "http", "direction": "out", "name": "$return"}]}`,
			"f/index.js", text + "module.exports = async (_, q) => ({ body: quoted(q.body) });",
		}},
	}
}

func TestEveryRuntimeHasAProducer(t *testing.T) {
	t.Parallel()
	for _, r := range runtimeinfo.All() {
		if r.Code != runtimeinfo.Site && !slices.ContainsFunc(producers(), func(p producer) bool { return p.runtime == r.Name }) {
			t.Errorf("no test checks the large results of the runtime %s", r.Name)
		}
	}
}

// One node runs the producers, so the other forwards their calls.
func TestIntegrationResultIsWholeOrAnError(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newClusterWith(t, 2, func(i int) []string {
		return []string{"--max-body", fmt.Sprint(resultLimit), "--node-memory", "8GiB", "--node-label", fmt.Sprint("name=node-", i+1)}
	})
	slices.Reverse(c.nodes) // a project's commands go to the second, which must be the voter
	for _, p := range producers() {
		name := p.runtime
		if p.streams {
			name += "-stream"
		}
		t.Run(name, func(t *testing.T) {
			project := p.project(t, c)
			deploy := []string{"deploy", name + "/" + name, "./" + p.binary, "--runtime", p.runtime, "--yes", "--timeout=1m", "--set=startTimeout=1m", "--set=nodeSelector.name=node-1"}
			deploy = append(deploy, p.flags...)
			project.expect(true, "", deploy...)
			project.expect(true, "", "trigger", "create", "produce", name, "--route", "POST /produce", "--app", name)
			web := runtimeinfo.Of(p.runtime).WebServer
			var r resultReader
			for i, entry := range []string{"peer", "local"} {
				r = resultReader{t, c, c.nodes[i], name}
				operator{t, c.nodes[1].dir}.do("deploy %s", folder(t,
					"covey.yaml", fmt.Sprintf("app: %s\nname: %s\nruntime: python\ntimeout: 1m\nnodeSelector: {name: %[2]s}", name, r.entry.name),
					"main.py", fmt.Sprintf("import covey\ndef handler(e, c): return str(covey.invoke(%q, e)).count('x')", name)))
				r.check(entry+" call", r.call, p.streams)
				r.check(entry+" route", r.route, web || p.streams && p.runtime != "lambda")
				r.check(entry+" Invoke", r.lambda, false)
				r.check(entry+" InvokeWithResponseStream", r.lambdaStream, p.streams)
				r.check(entry+" nested call", r.nested, false)
			}
			stored := p.streams || runtimeinfo.Of(p.runtime).LargePayloads // those stream a large response by themselves
			r.check("asynchronous call", r.async, stored)
			r.check("map", r.mapped, stored)
			if !web {
				project.expect(true, "", append(deploy, "--set=job=true")...)
				r.check("job", r.async, stored)
				r.check("map of a job", r.mapped, stored)
			}
			project.expect(true, "", "app", "delete", name, "--yes")
		})
	}
}

func (p producer) project(t *testing.T, c *cluster) workerProject {
	project := workerProject{T: t, c: c, dir: folder(t, p.files...)}
	shell(t, p.prepare, project.dir, builtExample("conformance"))
	if p.runtime == "azure" {
		project.tools = t.TempDir() // its npm reads the packages from the tests' cache
		shell(t, `mkdir "$1/bin"; printf '#!/bin/sh\nexec %s "$@" --cache %s/npm-cache' "$2" "$3" >"$1/bin/npm"; chmod +x "$1/bin/npm"`,
			project.tools, testenv.Program(t, "npm"), testenv.Dependency(t, "azure"))
	}
	if p.runtime == "workerd" {
		project.tools = testenv.Dependency(t, "wrangler")
		check(t, os.Symlink(project.tools+"/node_modules", project.dir+"/node_modules"))
		project.expect(true, "", "runtime", "install", "workerd1", "--from", project.tools+"/workerd.tgz")
	}
	return project
}

// resultReader has a method for each way to get a producer's result.
type resultReader struct {
	*testing.T
	c     *cluster
	entry *node
	name  string
}

// check tries the limit, one byte more, and a size beyond any allowance for metadata.
func (r resultReader) check(way string, read func(event string) (string, error), unlimited bool) {
	r.Helper()
	for _, size := range []int{resultLimit, resultLimit + 1, 2 * resultLimit} {
		got, err := read(fmt.Sprintf(`{"op":"produce","n":%d}`, size))
		if size <= resultLimit || unlimited {
			if err != nil || got != `"`+strings.Repeat("x", size-2)+`"` {
				r.Errorf("%s: of %d bytes, got %d (%.40q) and %.500v", way, size, len(got), got, err)
			}
		} else if said := fmt.Sprint(err); !strings.Contains(said, fmt.Sprint(resultLimit, " bytes")) || !strings.Contains(said, "--max-body") {
			r.Errorf("%s: of %d bytes, got %d and %.500v; want an error that names the limit", way, size, len(got), err)
		}
	}
}

func (r resultReader) post(path, event string) (string, error) {
	req, err := http.NewRequestWithContext(r.Context(), http.MethodPost, r.entry.url()+path, strings.NewReader(event))
	check(r, err)
	req.Header.Set("Content-Type", "application/json")
	withBearer(r.c.token)(req)
	resp, err := http.DefaultClient.Do(req)
	check(r, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK || resp.Header.Get("X-Amz-Function-Error") != "" {
		return "", fmt.Errorf("%s: %s", resp.Status, body)
	}
	return string(body), err
}

func (r resultReader) call(event string) (string, error) {
	return covey("invoke", r.name+"/"+r.name, "-d", event, "--data-dir", r.entry.dir)
}

func (r resultReader) route(event string) (string, error) {
	body, err := r.post("/app/"+r.name+"/produce", event)
	if strings.HasPrefix(r.name, "lambda") { // its gateway unquotes a string
		body = `"` + body + `"`
	}
	return body, err
}

func (r resultReader) lambda(event string) (string, error) {
	return r.post("/2015-03-31/functions/"+r.name+"%2F"+r.name+"/invocations", event)
}

func (r resultReader) lambdaStream(event string) (string, error) {
	body, err := r.post("/2021-11-15/functions/"+r.name+"%2F"+r.name+"/response-streaming-invocations", event)
	if err != nil {
		return "", err
	}
	const prelude, checksum = 12, 4
	var output, outcome []byte // the last message has the outcome
	for rest := []byte(body); len(rest) > 0; {
		length, headers := binary.BigEndian.Uint32(rest), binary.BigEndian.Uint32(rest[4:])
		output = append(output, outcome...)
		outcome = rest[prelude+headers : length-checksum]
		rest = rest[length:]
	}
	if string(outcome) != "{}\n" {
		return "", errors.New(string(outcome))
	}
	return string(output), nil
}

// nested has the caller count what it got, because its own result has the same limit.
func (r resultReader) nested(event string) (string, error) {
	body, err := r.post("/v1/apps/"+r.name+"/functions/"+r.entry.name+"/invocations", event)
	if err != nil {
		return "", err
	}
	n, err := strconv.Atoi(body)
	return `"` + strings.Repeat("x", n) + `"`, err
}

func (r resultReader) async(event string) (string, error) {
	cl := r.c.client(r.entry)
	id, err := cl.InvokeAsync(r.Context(), &client.Call{App: r.name, Function: r.name, Body: []byte(event)}, client.AsyncOptions{})
	check(r, err)
	call, err := cl.WaitInvocation(r.Context(), r.name, id)
	check(r, err)
	if call.Attempts != 1 {
		r.Errorf("%s took %d attempts", event, call.Attempts)
	}
	if call.Status != wire.InvocationSucceeded {
		return "", errors.New(call.Reason)
	}
	var body bytes.Buffer
	err = cl.InvocationResult(r.Context(), r.name, id, &body)
	return body.String(), err
}

func (r resultReader) mapped(event string) (string, error) {
	dir := folder(r.T, "in.jsonl", event)
	_, err := covey("map", r.name+"/"+r.name, dir+"/in.jsonl", "--out-dir", dir+"/out", "--data-dir", r.entry.dir)
	body, missing := os.ReadFile(dir + "/out/000001")
	if err != nil && missing == nil {
		r.Errorf("%s failed, but left a file of %d bytes", event, len(body))
	}
	return string(body), err
}

func TestIntegrationResultWithTooManyHeadersFailsOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	for runtime, files := range map[string][]string{
		"python": {"main.py", "def handler(e, c):\n    c.set_attribute('a', 'x' * 70000)\n    yield 'x'"},
		"nodejs": {"index.js", "exports.handler = async (_, c) => c.setAttribute('a', 'x'.repeat(70000));"},
		"http": {"covey.yaml", "command: node s.js", "s.js", `require('http').createServer((q, s) =>
			s.setHeader('a', 'x'.repeat(q.method === 'POST' ? 200000 : 1)).end()).listen(process.env.PORT);`},
	} {
		o.do("deploy %s %s --runtime %[1]s --set startTimeout=1m", runtime, folder(t, files...))
		o.expect(false, "failed (attempts: 1)", "invoke %s -d {} --async --wait", runtime)
	}
}
