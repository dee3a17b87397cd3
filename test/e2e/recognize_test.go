package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// Whatever the deploy recognizes must also answer on its domain.
func TestIntegrationRecognizedProjectsAnswer(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "npm")
	testenv.Program(t, "/usr/bin/node")
	n := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "http,exec"} }).nodes[0]
	const goServer = `package main; import ("net/http"; "os")
			func main() { http.ListenAndServe(":"+os.Getenv("PORT"), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("quail")) })) }`
	const server = "require('http').createServer((q, s) => s.end('quail')).listen(process.env.PORT)"
	for _, p := range []struct {
		name, settings, path string
		files                []string
	}{
		{name: "site", settings: "runtime: static", path: "/birds/", files: []string{"index.html", "home", "birds/index.html", "quail"}},
		{name: "spa", settings: "runtime: static\ncode: dist", path: "/any/route", files: []string{
			"index.html", "source", "package.json", `{"scripts": {"start": "vite", "build": "mkdir dist; echo quail >dist/index.html"}}`,
		}},
		{name: "built", settings: "command: node out.js", files: []string{
			"source.js", server, "out.js", "throw 'stale'", "package.json", `{"scripts": {"build": "cp source.js out.js"}}`,
		}},
		{name: "npm", files: []string{"a.js", server, "package.json", `{"scripts": {"prestart": "cp a.js /tmp/b.js", "start": "node /tmp/b.js"}}`}},
		{name: "procfile", files: []string{"Procfile", "web: python setup.py && python -m http.server $PORT -d /tmp", "setup.py", "print('quail', file=open('/tmp/index.html', 'w'))"}},
		{name: "entry", settings: "command: birds", files: []string{
			"pyproject.toml", "[build-system]\nrequires = []\n[project]\nname = 'birds'\nversion = '1'\n[project.scripts]\nbirds = 'birds.web:main'", "index.html", "quail",
			"src/birds/web.py", "import http.server as h, os, importlib.metadata as m\nm.version('birds')\ndef main(): h.test(h.SimpleHTTPRequestHandler, port=os.environ['PORT'])",
		}},
		{name: "heroku", files: []string{"go.mod", "module birds\ngo 1.22", "Procfile", "web: bin/server -v", "cmd/server/main.go", goServer}},
		{name: "run", settings: "command: go run .", files: []string{"go.mod", "module birds\ngo 1.22", "main.go", goServer}},
		{name: "go", settings: "runtime: http", files: []string{"go.mod", "module birds\ngo 1.22", "main.go", goServer}},
	} {
		t.Run(p.name, func(t *testing.T) {
			host := p.name + ".example.com"
			if _, err := covey("deploy", p.name+"/web", folder(t, append(p.files, "covey.yaml", "domains: ["+host+"]\n"+p.settings)...), "--allow-unauthenticated", "--data-dir", n.dir); err != nil {
				t.Fatal(err)
			}
			testenv.Poll(t, func() error {
				request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.api+p.path, nil)
				request.Host = host
				response, err := http.DefaultClient.Do(request)
				if err != nil {
					return err
				}
				defer response.Body.Close()
				if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK || strings.TrimSpace(string(body)) != "quail" {
					return fmt.Errorf("%s: %s", response.Status, body)
				}
				return nil
			})
		})
	}
}
