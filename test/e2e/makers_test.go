package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// These tests release Workers that are made with their frameworks' real packages. Each project says "monday has",
// and its second version "tuesday has".

const makerHost = "shop.example.com"

// makerProject is a copy of a folder of testdata/makers, with its packages and three nodes.
type makerProject struct{ workerProject }

// newMakerProject returns nil in the process that only starts the test in a network of its own.
func newMakerProject(t *testing.T, name string) *makerProject {
	t.Parallel()
	tools, packages := testenv.Dependency(t, "wrangler"), testenv.Dependency(t, "maker-"+name)
	if testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin), "NEXT_TELEMETRY_DISABLED=1", "WRANGLER_SEND_METRICS=false") == nil {
		return nil
	}
	p := &makerProject{workerProject{T: t, dir: filepath.Join(t.TempDir(), "project"), tools: tools}}
	check(t, os.CopyFS(p.dir, os.DirFS("testdata/makers/"+name)))
	// Next.js does not follow a link out of the project. Hard links need one file system.
	if out, err := exec.Command("sh", "-c", `cp -al "$0" "$1" 2>/dev/null || cp -a "$0" "$1"`, packages+"/node_modules", p.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p.write("covey.yaml", "domains: ["+makerHost+"]\nminInstances: 2\n")
	p.write(".gitignore", "node_modules\n.next\n.open-next\n.react-router\n.wrangler\nbuild\n")
	p.c = newCluster(t, 3)
	p.c.awaitHealthy(3, formTime)
	p.expect(true, "", "runtime", "install", "workerd1", "--from", tools+"/workerd.tgz")
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := covey("logs", "shop", "--data-dir", p.c.nodes[1].dir)
			t.Log(logs[max(0, len(logs)-4000):])
		}
	})
	return p
}

// open returns a successful response, which stays open until the test ends. A body makes the request a POST.
func (p *makerProject) open(node int, path, body string, header ...string) (*http.Response, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(p.Context(), method, "http://"+p.c.nodes[node].api+path, strings.NewReader(body))
	check(p, err)
	request.Host = makerHost
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := webClient().Transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	p.Cleanup(func() { response.Body.Close() })
	if response.StatusCode/100 != 2 {
		text, _ := io.ReadAll(response.Body) // a part of it will do
		return nil, fmt.Errorf("%s: %s: %.500s", path, response.Status, text)
	}
	return response, nil
}

func (p *makerProject) read(node int, path, body string, header ...string) (string, error) {
	response, err := p.open(node, path, body, header...)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// says requires that the first answer of each node has a text. A call may fail while data moves, but must not reach another version.
func (p *makerProject) says(want, path, body string, header ...string) (text string) {
	p.Helper()
	for node := range p.c.nodes {
		testenv.Eventually(p, want, func() (err error) {
			text, err = p.read(node, path, body, header...)
			if err == nil && !strings.Contains(text, "day has") {
				return fmt.Errorf("got %.500s", text)
			}
			return err
		})
		if !strings.Contains(text, want) {
			p.Fatalf("node %d: want %q in %.1000s", node, want, text)
		}
	}
	return text
}

// loadsItsScript fetches the first script that a page names.
func (p *makerProject) loadsItsScript(page string) {
	p.Helper()
	path := regexp.MustCompile(`"(/[\w./~-]+\.js)"`).FindStringSubmatch(page)
	if path == nil {
		p.Fatalf("no script in %.1000s", page)
	}
	response, err := p.open(0, path[1], "")
	check(p, err)
	if kind := response.Header.Get("Content-Type"); !strings.Contains(kind, "javascript") {
		p.Errorf("%s has the type %s", path[1], kind)
	}
}

// rollBackWhileReading rolls back while a client reads a response that never ends.
func (p *makerProject) rollBackWhileReading(path string, header ...string) {
	p.Helper()
	response, err := p.open(2, path, "", header...)
	check(p, err)
	if kind := response.Header.Get("Content-Type"); !strings.HasPrefix(kind, "text/event-stream") {
		p.Fatalf("%s has the type %s", path, kind)
	}
	p.expect(true, "", "rollback", "shop", "--yes")
}

func TestIntegrationNextOnOpenNext(t *testing.T) {
	testenv.Slow(t)
	p := newMakerProject(t, "next")
	if p == nil {
		return
	}
	p.expect(false, "build: npx -c 'opennextjs-cloudflare build'", "deploy")
	p.expect(true, "saved the settings", "deploy", "--yes", "--allow-unauthenticated")
	p.loadsItsScript(p.says("monday has quail", "/", ""))

	p.edit("app/page.js", "monday", "tuesday")
	undo := p.edit("covey.yaml", "npx -c 'opennextjs-cloudflare build'", "echo something else")
	p.expect(false, ".open-next is generated, but this deploy did not write it", "deploy", "--yes")
	undo()
	p.expect(true, "shop:2", "deploy")
	p.loadsItsScript(p.says("tuesday has quail", "/", ""))

	p.rollBackWhileReading("/wait")
	p.loadsItsScript(p.says("monday has quail", "/", ""))
}

func TestIntegrationReactRouterWithD1(t *testing.T) {
	testenv.Slow(t)
	p := newMakerProject(t, "router")
	if p == nil {
		return
	}
	p.expect(true, "D1 database birds: 1 migration", "deploy", "--allow-unauthenticated")
	p.loadsItsScript(p.says("monday has quail<", "/", ""))
	_, err := p.read(1, "/?index", "name=wren", "Content-Type", "application/x-www-form-urlencoded")
	check(t, err)

	p.edit("app/home.jsx", "monday", "tuesday")
	p.write("migrations/0002_owl.sql", "INSERT INTO birds VALUES ('owl')")
	p.expect(true, "D1 database birds: 2 migrations", "deploy")
	p.loadsItsScript(p.says("tuesday has quail,wren,owl<", "/", ""))

	p.rollBackWhileReading("/wait")
	p.loadsItsScript(p.says("monday has quail,wren,owl<", "/", ""))

	p.expect(true, "shop-staging:1", "deploy", "--env", "CLOUDFLARE_ENV=staging", "--set", "domains=staging.example.com")
	p.expect(true, "quail,owl", "d1", "execute", "shop-staging", "trial", "SELECT group_concat(name) FROM birds")
	p.says("monday has quail,wren,owl<", "/", "")
}

func TestIntegrationMCPOnTheAgentsSDK(t *testing.T) {
	testenv.Slow(t)
	p := newMakerProject(t, "agent")
	if p == nil {
		return
	}
	p.expect(true, "", "deploy", "--allow-unauthenticated")
	header := []string{"Content-Type", "application/json", "Accept", "application/json, text/event-stream"}
	response, err := p.open(1, "/mcp", `{"jsonrpc": "2.0", "id": 0, "method": "initialize",
		"params": {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}}`, header...)
	check(t, err)
	_, err = io.Copy(io.Discard, response.Body)
	check(t, err)
	header = append(header, "Mcp-Session-Id", response.Header.Get("Mcp-Session-Id"))
	_, err = p.read(1, "/mcp", `{"jsonrpc": "2.0", "method": "notifications/initialized"}`, header...)
	check(t, err)
	see := func(bird string) string {
		return `{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "see", "arguments": {"bird": "` + bird + `"}}}`
	}
	p.says(`monday has quail"`, "/mcp", see("quail"), header...)

	p.edit("src/index.js", "monday", "tuesday")
	p.expect(true, "shop:2", "deploy")
	p.says(`tuesday has quail,wren"`, "/mcp", see("wren"), header...)

	p.rollBackWhileReading("/mcp", header...) // the stream holds a WebSocket to the session's object
	p.says(`monday has quail,wren,owl"`, "/mcp", see("owl"), header...)
}
