package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// Four unchanged apps run on three nodes. Each has its own domain, which resolves to a node
// that cannot run it.
func TestIntegrationFrameworksRunBehindTheirDomains(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	python, playwright := testenv.Dependency(t, "web-python"), testenv.Dependency(t, "playwright")
	chromium, nodejs := testenv.Program(t, "chromium-headless-shell"), testenv.Program(t, "/usr/bin/node")
	world := testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin))
	if world == nil {
		return
	}
	world.Postgres()
	world.SetDNS("db.internal", "A "+testnet.Private)
	dir := t.TempDir()
	for to, from := range map[string]string{
		".":                    "testdata/webapps",
		"express/node_modules": testenv.Dependency(t, "express") + "/node_modules",
		"hono/node_modules":    testenv.Dependency(t, "hono") + "/node_modules",
	} {
		if err := os.CopyFS(filepath.Join(dir, to), os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	// The Python packages are installed on the machine, and Node.js's are in the apps.
	path, pythonPath := "PATH="+python+"/bin:/usr/bin:/bin", "PYTHONPATH="+python
	shell := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), path, pythonPath, "NODE_PATH="+playwright+"/node_modules", "HOME="+dir)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	shell(`cd django
		django-admin startproject mysite .
		export DJANGO_SETTINGS_MODULE=production DJANGO_SUPERUSER_PASSWORD=secret
		python3 manage.py collectstatic
		python3 manage.py migrate
		python3 manage.py createsuperuser --noinput --username admin --email admin@example.com`)

	address := func(i int) string { return fmt.Sprint("127.0.1.", i%3+1) }
	c := newClusterWith(t, 3, func(i int) []string {
		return []string{"--http", address(i) + ":80", "--https", address(i) + ":443", "--node-label", fmt.Sprint("n=", i)}
	})
	cert, key := writeCertificate(t, world, "*.example.com")
	operator{t, c.nodes[0].dir}.do("app limits django --private-network db.internal:5432")
	runsOn := map[string]string{}
	for i, app := range []string{"django", "fastapi", "express", "hono"} {
		domain, entry := app+".example.com", c.nodes[(i+1)%3]
		world.SetDNS(domain, "A "+address(i+1))
		runsOn[app] = c.id(c.nodes[i%3])
		for _, args := range [][]string{
			{"deploy", app + "/web", filepath.Join(dir, app), "--allow-unauthenticated", "--set", "nodeSelector." + fmt.Sprint("n=", i%3), "--env", path, "--env", pythonPath, "--set", "startTimeout=1m", "--timeout", "1m"},
			{"domain", "import", domain, cert, key},
		} {
			testenv.Poll(t, func() error { _, err := covey(append(args, "--data-dir", entry.dir)...); return err })
		}
	}

	for _, x := range []struct{ app, request, token, body, header, want string }{
		{"django", "GET /v1/status", c.token, "", "X-Frame-Options", "404 [DENY]"},
		{"express", "GET /metrics", c.token, "", "X-Powered-By", "404 [Express]"},
		{"fastapi", "GET /users/me/", "quail", "", "", `200 [] {"user":"quail","url":"https://fastapi.example.com/users/me/"}`},
		{"fastapi", "GET /users/me", "quail", "", "Location", "307 [https://fastapi.example.com/users/me/]"},
		{"fastapi", "GET /users/me/", c.token, "", "Www-Authenticate", "401 [Bearer]"}, // it never sees Covey's token
		{"hono", "POST /notes/a%20b?c", "quail", `{"text":"hi"}`, "Set-Cookie", `201 [a=1; Path=/ b=2; Path=/] {"id":"a b","url":"https://hono.example.com/notes/a%20b?c","text":"hi"}`},
		{"hono", "POST /notes/1", c.token, "{}", "Www-Authenticate", "401 [Bearer "},
		{"hono", "GET /events", "", "", "Content-Type", "200 [text/event-stream] data: one\n\ndata: two\n\n"},
	} {
		// Only Covey's own errors are retried, because a node may lag behind the deploy.
		testenv.Within(t, 2*testenv.Timeout, x.app+" responds", func() error {
			method, target, _ := strings.Cut(x.request, " ")
			r, _ := http.NewRequestWithContext(t.Context(), method, "https://"+x.app+".example.com"+target, strings.NewReader(x.body))
			r.Header.Set("Authorization", "Bearer "+x.token)
			resp, err := http.DefaultTransport.RoundTrip(r)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			got, node := fmt.Sprintf("%d %v %s", resp.StatusCode, resp.Header[x.header], body), resp.Header.Get("X-Covey-Node")
			if node == "" {
				logs, _ := covey("logs", x.app+"/web", "--data-dir", c.nodes[0].dir)
				return fmt.Errorf("%s\n%s", got, logs)
			}
			if err != nil || !strings.HasPrefix(got, x.want) || node != runsOn[x.app] {
				t.Errorf("%s %s on node %s: got %q (%v), want %q", x.app, x.request, node, got, err, x.want)
			}
			return nil
		})
	}

	shell(nodejs + " browser.js " + chromium)
	if name := shell(`psql postgres://postgres:postgres@db.internal -Atc 'select first_name from auth_user'`); !strings.Contains(name, "Zoë") {
		t.Errorf("the database has %q", name)
	}
}
