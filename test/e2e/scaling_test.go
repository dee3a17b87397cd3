package e2e

import (
	"errors"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// oneAtATime is a web server that leaves further requests in its sockets. It names its instance.
const oneAtATime = `
import http.server, os, time, uuid
name = uuid.uuid4().hex.encode()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(2 * self.path.endswith("slow"))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(name)
http.server.HTTPServer.request_queue_size = 100
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
`

func TestIntegrationServerThatDoesNotReadGetsMoreInstances(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "python3")
	c, dir := newClusterWith(t, 1, func(int) []string { return nil }), t.TempDir()
	const manifest = `{name: web, runtime: http, command: python3 server.py, timeout: 5m, maxInstances: 2, triggers: {all: {route: "/{path*}", auth: public}}}`
	if err := errors.Join(os.WriteFile(dir+"/server.py", []byte(oneAtATime), 0o644), os.WriteFile(dir+"/covey.yaml", []byte(manifest), 0o644)); err != nil {
		t.Fatal(err)
	}
	if out, err := covey("deploy", dir, "--data-dir", c.nodes[0].dir); err != nil {
		t.Fatal(out, err)
	}
	s := site{c.nodes[0].api, "/app/default"}
	testenv.Until(t, "two instances answer", func() bool {
		answers := make([]string, 10)
		var callers sync.WaitGroup
		for i := range answers {
			callers.Go(func() { answers[i] = s.do(http.MethodGet, "slow", nil) })
		}
		callers.Wait()
		instances := map[string]bool{}
		for _, answer := range answers {
			if instances[answer] = true; !strings.HasPrefix(answer, "200") {
				t.Fatalf("a request got %s", answer)
			}
		}
		return len(instances) == 2
	})
}
