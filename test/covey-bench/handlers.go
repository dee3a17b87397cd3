package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// handlerSpike is the length of a spike, and handlerTimeout how long its callers wait.
	handlerSpike, handlerTimeout = 8 * time.Second, 15 * time.Second
	// pageCalls is how many calls one view of a page sends together.
	pageCalls = 12
	// tolerableMS is the most that a good call may take beyond its own wait.
	tolerableMS = 900
)

const (
	// importingPython takes its imports, the seconds that a call waits, and a statement for each call.
	// Gunicorn calls wsgi.
	importingPython = `import time
%s

def handler(event, context):
    time.sleep(%g)
    %s
    return {"statusCode": 200, "body": "ok"}

def wsgi(environ, start):
    handler(None, None)
    start("200 OK", [("Content-Length", "2")])
    return [b"ok"]
`
	importBoto3 = `import boto3, uuid
table = boto3.resource("dynamodb", region_name="us-east-1").Table("visits")`
	useTable = `key = {"id": str(uuid.uuid4())}
    table.put_item(Item={**key, "text": "x" * 200})
    assert table.get_item(Key=key, ConsistentRead=True)["Item"]["text"]`
	// importingNode takes the milliseconds that a call waits.
	importingNode = `const db = new (require('@aws-sdk/client-dynamodb').DynamoDBClient)()
exports.handler = async () => {
  await new Promise(done => setTimeout(done, %d))
  return { statusCode: 200, body: 'ok' }
}
`
)

// realHandler is a row of the handlers table: a handler that imports a real library, and its load.
type realHandler struct {
	name, title string
	// library is a directory of deps: boto3, pandas or sdk.
	library, runtime string
	// rate is the random calls per second of a spike. It is zero for a page.
	rate int
	// wait is how long each call waits, as if for a database.
	wait           time.Duration
	table, preload bool
	dir            string // set by assemble
}

func realHandlers() []*realHandler {
	const wait = 100 * time.Millisecond
	return []*realHandler{
		{name: "1 boto3", title: "1. boto3", library: "boto3", runtime: "lambda", rate: 200, wait: wait},
		{name: "2 sdk", title: "2. AWS's SDK for Node.js", library: "sdk", runtime: "lambda", rate: 200, wait: wait},
		{name: "3 pandas", title: "3. pandas", library: "pandas", runtime: "python", rate: 200, wait: wait},
		{name: "4 slower", title: "4. boto3, 100 calls/s", library: "boto3", runtime: "lambda", rate: 100, wait: wait},
		{name: "5 page", title: "5. a page of twelve calls", library: "boto3", runtime: "lambda", wait: 2 * wait},
		{name: "6 table", title: "6. boto3 and a table, 50 calls/s", library: "boto3", runtime: "lambda", rate: 50, wait: wait, table: true},
		{name: "7 preload boto3", title: "7. row 1 with `preload`", library: "boto3", runtime: "lambda", rate: 200, wait: wait, preload: true},
		{name: "8 preload pandas", title: "8. row 3 with `preload`", library: "pandas", runtime: "python", rate: 200, wait: wait, preload: true},
	}
}

// assemble puts the handler and its library in a new directory, from which every host runs it.
func (h *realHandler) assemble(ctx context.Context, parent string) (err error) {
	if h.dir, err = os.MkdirTemp(parent, h.library); err != nil {
		return err
	}
	// Python's bytecode is valid only with the files' times.
	if out, err := exec.CommandContext(ctx, "cp", "-a", deps+"/"+h.library+"/.", h.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s; run scripts/install-bench-deps", h.library, err, out)
	}
	manifest := "name: app\nruntime: " + h.runtime + "\nhandler: app.handler\nnoInstall: true\ntriggers: {web: {route: GET /, auth: public}}\n"
	if h.table {
		manifest += "permissions:\n  - table/visits: [get, put]\nsources:\n  table/visits: {key: [id]}\n"
	} else {
		manifest += "network: none\n"
	}
	if h.preload {
		manifest += "preload: true\n"
	}
	return os.WriteFile(filepath.Join(h.dir, "covey.yaml"), []byte(manifest), 0o644)
}

// writeSource writes the handler's own file. Its last line differs each time, so each deploy makes a version.
func (h *realHandler) writeSource() error {
	file := "app.py"
	var source string
	switch {
	case h.library == "sdk":
		file = "app.js"
		source = fmt.Sprintf(importingNode, h.wait.Milliseconds())
	case h.library == "pandas":
		source = fmt.Sprintf(importingPython, "import pandas", h.wait.Seconds(), "")
	case h.table:
		source = fmt.Sprintf(importingPython, importBoto3, h.wait.Seconds(), useTable)
	default:
		source = fmt.Sprintf(importingPython, importBoto3, h.wait.Seconds(), "")
	}
	return os.WriteFile(filepath.Join(h.dir, file), fmt.Appendf(nil, "%s'%d'\n", source, time.Now().UnixNano()), 0o644)
}

// requests returns one spike or one view of the page. The same seed gives the same times.
func (h *realHandler) requests(seed uint64) []loadgen.Request {
	if h.rate == 0 {
		return make([]loadgen.Request, pageCalls)
	}
	return arrivals(seed, h.rate, handlerSpike)
}

// arrivals draws Poisson arrivals at a rate per second.
func arrivals(seed uint64, rate int, length time.Duration) (requests []loadgen.Request) {
	random := rand.New(rand.NewPCG(seed, 0))
	for due := time.Duration(0); due < length; due += time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate)) {
		requests = append(requests, loadgen.Request{Due: due})
	}
	return requests
}

// felt is what the callers of one spike or view saw. Times are milliseconds beyond a call's own wait,
// and a failed call took for ever.
type felt struct {
	p50, p99, tolerable float64
	calls, failed       int
	firstError          error
	kib                 float64 // of the handlers' processes afterwards
}

// send plays the row's load against the host that has the given address and process.
func (h *realHandler) send(ctx context.Context, addr string, pid int, seed uint64) felt {
	load := loadgen.Load{Addr: addr, Method: "GET", Path: "/app/default/", WantBody: -1, Callers: spikeConnections}
	got := feltOf(loadgen.Replay(ctx, load, h.requests(seed), handlerTimeout), h.wait)
	got.kib = interpreterMemory(pid)
	return got
}

func feltOf(outcomes []loadgen.Outcome, wait time.Duration) felt {
	got := felt{calls: len(outcomes)}
	var extra []float64
	good := 0
	for _, o := range outcomes {
		ms := 1000 * (o.Took - wait).Seconds()
		if o.Err != nil {
			ms = math.Inf(1)
			got.failed++
			if got.firstError == nil {
				got.firstError = o.Err
			}
		}
		if ms < tolerableMS {
			good++
		}
		extra = append(extra, ms)
	}
	got.p50 = median(extra)
	got.p99 = quantile(extra, 0.99)
	got.tolerable = share(good, len(outcomes))
	return got
}

// interpreterMemory returns the PSS of the Python and Node.js processes below a host, in KiB.
func interpreterMemory(host int) (sum float64) {
	for _, pid := range descendants(host) {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // empty if it has just ended
		if strings.HasPrefix(string(name), "python") || strings.HasPrefix(string(name), "node") {
			pss, _ := memory(pid)
			sum += pss
		}
	}
	return sum
}

// onGunicorn plays the row's load against 40 preloaded workers. If they use a table, it is that of the given node.
func (h *realHandler) onGunicorn(ctx context.Context, tables *nodes, seed uint64) (felt, error) {
	// Without a key, boto3 would search the network for one.
	key, err := tables.client.CreateToken(ctx, wire.TokenRequest{Kind: wire.KindAWSKey, App: "default", Scopes: []string{"read", "invoke"}})
	if err != nil {
		return felt{}, err
	}
	port, err := freePort()
	if err != nil {
		return felt{}, err
	}
	addr := fmt.Sprint("127.0.0.1:", port)
	cmd := exec.Command("/usr/bin/python3", "-B", "-m", "gunicorn", "--preload", "--workers", "40", "--bind", addr, "--log-level", "error", "app:wsgi")
	cmd.Dir = h.dir
	cmd.Stderr = os.Stderr
	cmd.Env = []string{
		"PYTHONPATH=" + deps + "/gunicorn", "AWS_ENDPOINT_URL=http://" + tables.members[0].api,
		"AWS_ACCESS_KEY_ID=" + key.ID, "AWS_SECRET_ACCESS_KEY=" + key.Secret,
	}
	gunicorn, err := start(cmd)
	if err != nil {
		return felt{}, err
	}
	defer gunicorn.terminate() // a kill would leave its workers running
	if err := awaitListener(ctx, addr); err != nil {
		return felt{}, fmt.Errorf("start Gunicorn: %w; run scripts/install-bench-deps", err)
	}
	pause(ctx, 4*time.Second) // it waits up to 100 ms after each fork
	return h.send(ctx, addr, gunicorn.pid(), seed), nil
}

// rowOf returns the medians of several seeds. Its note counts the failures of all of them, which a median may hide.
func (h *realHandler) rowOf(when string, seeds []felt) row {
	of := func(value func(felt) float64) float64 { return medianBy(seeds, value) }
	var all felt
	for _, f := range seeds {
		all.calls += f.calls
		all.failed += f.failed
		if f.firstError != nil {
			all.firstError = f.firstError
		}
	}
	return row{Name: h.title + ": " + when, note: failureNote(all.failed, all.calls, all.firstError), Cells: []cell{
		{"p50 ms", figure(of(func(f felt) float64 { return f.p50 }), 0)},
		{"p99 ms", figure(of(func(f felt) float64 { return f.p99 }), 0)},
		{fmt.Sprint("under ", tolerableMS, " ms"), percent(of(func(f felt) float64 { return f.tolerable }))},
		{"failed", count(int(of(func(f felt) float64 { return float64(f.failed) })))},
		{"handlers' memory", mebibytes(of(func(f felt) float64 { return f.kib }))},
	}}
}
