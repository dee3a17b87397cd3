package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/net/websocket"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationWorkerHasOneRunningVersion(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	p := workerProject{T: t, dir: filepath.Join(t.TempDir(), "project"), tools: testenv.Dependency(t, "wrangler")}
	check(t, os.CopyFS(p.dir, os.DirFS("testdata/rooms")))
	check(t, os.Symlink(p.tools+"/node_modules", p.dir+"/node_modules"))
	t.Parallel()
	p.c = newClusterWith(t, 3, func(int) []string { return []string{"--unrestricted-network=false"} })
	p.c.awaitHealthy(3, formTime)
	defer func() {
		if t.Failed() {
			logs, _ := p.try("logs", "rooms")
			t.Log(logs[max(0, len(logs)-8000):])
		}
	}()
	setWord := func(word string) {
		p.write("secret", word)
		p.expect(true, "", "secret", "set", "WORD", "--from-file", "secret")
	}
	p.expect(true, "", "runtime", "install", "workerd1", "--from", p.tools+"/workerd.tgz")
	setWord("oak")
	p.expect(true, "", "deploy", "--allow-unauthenticated")
	p.objectsRun("first oak")
	p.expect(true, "15m", "function", "show", "rooms")

	// The consumer's own delay is an hour.
	p.answers(0, "/send?retry", nil, "200 sent")
	notes := "200 first began retry 3, first ended retry"
	p.awaitAnswer("/notes", notes)

	p.answers(0, "/send?wait", nil, "200 sent")
	notes += ", first began wait 1"
	p.awaitAnswer("/notes", notes)
	p.holdObjects("")
	p.edit("index.js", "'first'", "'second'")
	p.expect(true, "", "deploy")
	p.objectsRun("second oak")
	p.awaitAnswer("/notes", notes+", first ended wait")

	p.expect(false, "`covey rollback` needs none", "alias", "set", "rooms", "previous", "2")
	p.expect(false, "runs only its live version", "invoke", "rooms:1")
	p.expect(false, "runs only its live version", "invoke", "rooms:1", "--async")
	p.expect(false, "another app", "function", "update", "rooms", "--memory", "600MiB", "--keep-live")

	p.holdObjects("text/event-stream")
	p.expect(true, "", "rollback", "rooms", "--yes")
	p.objectsRun("first oak")

	p.holdObjects("")
	setWord("elm")
	p.objectsRun("first elm")

	p.holdObjects("")
	all := p.c.nodes
	all[2].pause()
	p.c.nodes = all[:2]
	p.expect(true, "has not confirmed that its objects have moved", "deploy", "--yes")
	p.objectsRun("second elm")
	all[2].resume()
	p.c.nodes = all
	p.c.awaitHealthy(3, formTime)
	p.objectsRun("second elm")
}

// holdObjects opens a WebSocket through each node until the test ends, and with a type also an endless response.
func (p workerProject) holdObjects(contentType string) {
	p.Helper()
	for i, n := range p.c.nodes {
		socket, err := websocket.Dial(fmt.Sprintf("ws://%s/app/default/socket%d", n.api, i), "", "http://"+n.api)
		check(p, err)
		p.Cleanup(func() { _ = socket.Close() })
		request, err := http.NewRequestWithContext(p.Context(), "GET", fmt.Sprintf("http://%s/app/default/stream%d", n.api, i), nil)
		check(p, err)
		request.Header.Set("Stream", contentType)
		response, err := webClient().Transport.RoundTrip(request)
		check(p, err)
		p.Cleanup(func() { _ = response.Body.Close() })
	}
}

// objectsRun checks the first answer of each object. A call may fail while its object moves, but must not reach old code.
func (p workerProject) objectsRun(want string) {
	p.Helper()
	for node := range 3 {
		for _, kind := range []string{"/socket", "/stream", "/idle"} {
			path := fmt.Sprint(kind, node)
			testenv.Eventually(p, path, func() error {
				got, _ := p.fetch(node%len(p.c.nodes), path, nil)
				if !strings.HasPrefix(got, "200") {
					return fmt.Errorf("got %s", got)
				} else if got != "200 "+want {
					p.Fatalf("%s: got %s, want %s", path, got, want)
				}
				return nil
			})
		}
	}
}
