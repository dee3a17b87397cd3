package e2e

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// Each checkout logs "charged", waits for the disconnect if its runtime signals that, works for two
// more seconds, calls another function if it has an SDK, and logs "recorded".
var checkouts = map[string]struct{ settings, file, code string }{
	"nodejs": {"runtime: nodejs\nconcurrency: 8", "index.js", `exports.handler = async (_, c) => {
		console.log('charged');
		await new Promise((r) => c.signal.addEventListener('abort', r));
		await new Promise((r) => setTimeout(r, 2000));
		await c.invoke('orders', {});
		console.log('recorded');
	};`},
	"python":  {"runtime: python", "main.py", plainCheckout},
	"workers": {"runtime: python\nconcurrency: 4", "main.py", plainCheckout},
	"asyncio": {"runtime: python\nconcurrency: 4", "main.py", `import asyncio, covey
async def handler(_, c):
    print("charged")
    await asyncio.to_thread(c.cancelled.wait)
    await asyncio.sleep(2)
    await covey.ainvoke("orders", {})
    print("recorded")`},
	"lambda": {"runtime: lambda", "index.js", `exports.handler = async () => {
		console.log('charged');
		await new Promise((r) => setTimeout(r, 4000));
		console.log('recorded');
	};`},
	"exec": {"runtime: exec", "run", "#!/bin/sh\necho charged >&2; echo waiting >&2; sleep 4; echo recorded >&2"},
	"http": {"runtime: http\ncommand: node server.js", "server.js", `require('http').createServer((q, s) => {
		if (q.method !== 'POST') return s.end();
		console.log('charged');
		const work = setTimeout(() => { console.log('recorded'); s.end(); }, 4000);
		s.on('close', () => clearTimeout(work)); // as servers do that cancel their handlers
	}).listen(process.env.PORT);`},
}

const plainCheckout = `import covey, time
def handler(_, c):
    print("charged")
    c.cancelled.wait()
    time.sleep(2)
    covey.invoke("orders", {})
    print("recorded")`

// Each of these streams for ever.
var tickers = map[string]struct{ settings, file, code string }{
	"nodejs-stream": {"runtime: nodejs", "index.js", `exports.handler = async function* () {
		for (;;) yield await new Promise((r) => setTimeout(r, 50, 'tick'));
	};`},
	"python-stream": {"runtime: python", "main.py", "import time\ndef handler(_, c):\n    while True: yield 'tick'; time.sleep(.05)"},
	"exec-stream":   {"runtime: exec\nstreamOutput: true", "run", "#!/bin/sh\nwhile sleep .1; do echo tick; done"},
	"lambda-stream": {"runtime: lambda", "index.js", `exports.handler = awslambda.streamifyResponse(async (_, out) => {
		for (;;) out.write(await new Promise((r) => setTimeout(r, 50, 'tick')));
	});`},
}

// openRequest posts to a public route, and returns the connection without waiting for the response.
func openRequest(t *testing.T, entry *node, path, id string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", entry.api)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testenv.Timeout))
	fmt.Fprintf(conn, "POST /app/default/%s HTTP/1.1\r\nHost: %s\r\n%s: %s\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}",
		path, entry.api, wire.HeaderRequestID, id)
	return conn
}

// deployPublic deploys a folder as a function with a public route of the same name.
func (c *cluster) deployPublic(t *testing.T, name, settings string, files ...string) {
	t.Helper()
	manifest := fmt.Sprintf("name: %s\nstartTimeout: 1m\ntimeout: 10m\ntriggers: {%[1]s: {route: POST /%[1]s, auth: public, streaming: %t}}\n%s\n",
		name, name == "lambda-stream", settings)
	if _, err := covey("deploy", folder(t, append(files, "covey.yaml", manifest)...), "--data-dir", c.nodes[0].dir); err != nil {
		t.Fatal(err)
	}
}

// The first node runs none of the functions, so it forwards their calls.
func TestIntegrationDisconnectLetsTheHandlerFinish(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newClusterWith(t, 2, func(i int) []string { return [][]string{{"--runtimes", "wasm"}, {"--node-memory", "8GiB"}}[i] })
	c.deployPublic(t, "orders", "runtime: exec", "run", "#!/bin/sh\ncat")
	for name, f := range checkouts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.deployPublic(t, name, f.settings, f.file, f.code)
			c.hangUpOn(t, name)
		})
	}
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		if err := testenv.Build(dir, "test/e2e/testdata/checkout"); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{
			{"deploy", "go", dir + "/checkout", "--timeout", "10m"},
			{"trigger", "create", "go", "go", "--route", "POST /go", "--auth", "public"},
		} {
			if _, err := covey(append(args, "--data-dir", c.nodes[0].dir)...); err != nil {
				t.Fatal(err)
			}
		}
		c.hangUpOn(t, "go")
	})
	for name, f := range tickers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.deployPublic(t, name, f.settings+"\nmaxInstances: 1", f.file, f.code)
			// The function has one slot, so each response shows that the previous stream has ended.
			for i := range 3 {
				conn := openRequest(t, c.nodes[i%2], name, fmt.Sprint(name, i))
				resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil || resp.StatusCode != http.StatusOK {
					t.Fatalf("stream %d: %v, %v", i, resp, err)
				}
				_ = conn.Close()
			}
		})
	}
}

// hangUpOn leaves a checkout halfway through each node, and checks its log, its record and its bill.
func (c *cluster) hangUpOn(t *testing.T, name string) {
	cl := c.once()
	awaitLines := func(text string, want int) {
		t.Helper()
		testenv.Poll(t, func() error {
			var log string
			for line := range cl.Logs(t.Context(), wire.LogQuery{App: "default", Function: name}) {
				log += line.Text + "\n"
			}
			if strings.Count(log, text) != want {
				return fmt.Errorf("want %q %d times in:\n%s", text, want, log)
			}
			return nil
		})
	}
	for i, entry := range c.nodes {
		id := name + "-through-" + entry.name
		conn := openRequest(t, entry, name, id)
		awaitLines("charged", i+1)
		_ = conn.Close()
		awaitLines("recorded", i+1)
		testenv.Poll(t, func() error {
			r, err := cl.Explain(t.Context(), id)
			if err == nil && (r.Outcome != "ok" || time.Duration(r.Usage.Billed) < 1900*time.Millisecond) {
				t.Errorf("the record is %+v", r)
			}
			return err
		})
	}
}

func TestIntegrationFloodOfDisconnectsStartsNoInstances(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	cl := c.once()
	c.deployPublic(t, "slow", "runtime: nodejs\nconcurrency: 64\nmaxInstances: 1", "index.js", `const id = require('crypto').randomUUID();
		exports.handler = () => new Promise((r) => setTimeout(r, 2000, id));`)
	c.deployPublic(t, "other", "app: neighbour\nruntime: exec", "run", "#!/bin/sh\ncat")
	instance := func() (id string) {
		testenv.Poll(t, func() error { // the flood's last calls may still fill the queue
			reply, err := cl.Invoke(t.Context(), &client.Call{Function: "slow"})
			if err == nil {
				id = string(reply.Body)
			}
			return err
		})
		return id
	}
	before := instance()
	for wave := range 20 {
		var conns []net.Conn
		for i := range 50 {
			conns = append(conns, openRequest(t, c.nodes[0], "slow", fmt.Sprint("flood-", wave, "-", i)))
		}
		if _, err := cl.Invoke(t.Context(), &client.Call{App: "neighbour", Function: "other"}); err != nil {
			t.Errorf("the other app: %v", err)
		}
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
	for range 2 { // the second call begins after all of the flood's have ended
		if after := instance(); after != before {
			t.Fatalf("the instance %s was replaced by %s", before, after)
		}
	}
}
