package e2e

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const staticManifest = `
name: site
runtime: exec
command: /bin/echo called
domains: [site.example]
public: site.example/{path*} -> site
triggers:
  folder: {route: "/folder/{path*}", auth: public, staticDir: public}
  bucket: {route: "/bucket/{path*}", auth: public, staticBucket: files/public}
  spa: {route: "GET /spa/{path*}", auth: public, staticDir: public, staticFallback: index.html, staticMaxAge: 1h}
  icon: {route: GET /app.css, auth: public, staticDir: public}
  staff: {route: "GET /staff/{path*}", staticDir: public}
`

const privateKey = "-----BEGIN PRIVATE KEY-----\nMII\n-----END PRIVATE KEY-----\n"

func TestStaticFiles(t *testing.T) {
	t.Parallel()
	// A node still starts with --max-code, which has no effect.
	c, dir := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "exec", "--max-code", "1MiB"} }), t.TempDir()
	n := c.nodes[0]
	large := strings.Repeat("0123456789", 20_000)
	objects := map[string]string{
		"public/index.html": "home", "public/a b/index.html": "folder", "public/app.css": "body{}", "public/large": large,
		"public/about.html": "about", "public/404.html": "lost", "public/.hidden": "secret", "public/.well-known/security.txt": "contact", "public/bare/file": "x", "outside": "secret",
	}
	files := fstest.MapFS{"covey.yaml": {Data: []byte(staticManifest)}, "public/link": {Data: []byte("../outside"), Mode: fs.ModeSymlink}}
	for name, text := range objects {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	c.covey("deploy", dir, "--data-dir", n.dir)
	for name := range objects {
		c.covey("object", "copy", filepath.Join(dir, name), "files:"+name, "--data-dir", n.dir)
	}
	expect := func(method, path string, status int, body string, header ...string) http.Header {
		t.Helper()
		r, _ := http.NewRequestWithContext(t.Context(), method, n.url()+path, nil)
		r.Host, r.Close = "site.example", true
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		resp, err := webClient().Transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		got, err := io.ReadAll(resp.Body)
		if err != nil || status != 0 && resp.StatusCode != status || status >= 200 && status < 400 && string(got) != body || strings.Contains(string(got), "secret") {
			t.Errorf("%s %.80s %v: got %d %.200q, %v", method, path, header, resp.StatusCode, got, err)
		}
		return resp.Header
	}
	has := func(h http.Header, name, want string) {
		t.Helper()
		if h.Get(name) != want {
			t.Errorf("%s is %q, want %q", name, h.Get(name), want)
		}
	}
	for _, root := range []string{"/folder", "/bucket"} {
		expect("GET", root+"/", 200, "home")
		expect("GET", root+"/a%20b/", 200, "folder")
		expect("GET", root+"/.well-known/security.txt", 200, "contact")
		has(expect("GET", root, 301, ""), "Location", "."+root+"/")
		has(expect("GET", root+"/a%20b?q", 301, ""), "Location", "./a%20b/?q")
		has(expect("GET", root+"/app.css", 200, "body{}"), "Content-Type", "text/css; charset=utf-8")
		has(expect("HEAD", root+"/large", 200, ""), "Content-Length", "200000")
		tag := expect("GET", root+"/large", 200, large).Get("ETag")
		expect("GET", root+"/large", 304, "", "If-None-Match", tag)
		expect("GET", root+"/large", 206, "345", "Range", "bytes=100003-100005", "If-Range", tag)
		expect("GET", root+"/large", 200, large, "Range", "bytes=0-1", "If-Range", `"old"`)
		expect("GET", root+"/large", 416, "", "Range", "bytes=200000-")
		expect("POST", root+"/large", 405, "")
		for _, missing := range []string{"none", "bare/", "app.css/x", "link", ".hidden", strings.Repeat("x", 2000)} {
			expect("GET", root+"/"+missing, 404, "")
		}
		for _, escape := range []string{"../outside", "%2e%2e/outside", "..%2foutside", ".well-known/../../outside", "bare%2f..%2f.hidden", "%00"} {
			expect("GET", root+"/"+escape, 0, "")
		}
	}
	for _, name := range []string{"prod.env", "a/id_rsa", "terraform.tfstate.backup", ".git/config", "backup/dump.sql", "shop.sqlite", "wp-config.php"} {
		c.covey("object", "copy", filepath.Join(dir, "outside"), "files:public/"+name, "--data-dir", n.dir)
		expect("GET", "/bucket/"+name, 404, "")
	}
	for name, content := range map[string]string{"intro.key": "PK\x03\x04", "guides/credentials.txt": `1:"$Sreact.fragment"`} {
		c.covey("object", "copy", folder(t, "file", content)+"/file", "files:public/"+name, "--data-dir", n.dir)
		expect("GET", "/bucket/"+name, 200, content)
	}
	// An object of this size is not stored inline.
	check(t, os.WriteFile(filepath.Join(dir, "notes"), []byte(privateKey+strings.Repeat("\n", 8<<10)), 0o644))
	c.covey("object", "copy", filepath.Join(dir, "notes"), "files:public/notes", "--data-dir", n.dir)
	check(t, os.Remove(filepath.Join(dir, "notes")))
	expect("GET", "/bucket/notes", 404, "")
	put, _ := http.NewRequestWithContext(t.Context(), "PUT", n.url()+"/s3/default/files/public/talk.key", strings.NewReader("slides"))
	put.Header = http.Header{"Authorization": {"Bearer " + c.token}, "X-Amz-Meta-Publish": {"true"}}
	if resp, err := webClient().Do(put); err != nil || resp.Body.Close() != nil {
		t.Fatal(err)
	}
	expect("GET", "/bucket/talk.key", 200, "slides")
	has(expect("GET", "/spa/orders/7", 200, "home"), "Cache-Control", "max-age=3600")
	expect("GET", "/folder/about", 200, "about")
	has(expect("GET", "/folder/none", 404, ""), "Content-Length", "4")
	expect("GET", "/staff/", 401, "")
	bearer := "Bearer " + c.token
	has(expect("GET", "/staff/", 200, "home", "Authorization", bearer), "Cache-Control", "private, no-cache")
	has(expect("GET", "/staff/", 206, "ho", "Authorization", bearer, "Range", "bytes=0-1"), "Cache-Control", "private, no-cache")
	has(expect("GET", "/staff/", 304, "", "Authorization", bearer, "If-None-Match", "*"), "Cache-Control", "private, no-cache")
	expect("GET", "/anything/else", 200, "called\n")

	tag := expect("GET", "/app.css", 200, "body{}").Get("ETag")
	if err := os.WriteFile(filepath.Join(dir, "public/app.css"), []byte("html{}"), 0o644); err != nil {
		t.Fatal(err)
	}
	c.covey("deploy", dir, "--data-dir", n.dir)
	expect("GET", "/app.css", 200, "html{}", "If-None-Match", tag)
	c.covey("rollback", "site", "--data-dir", n.dir)
	expect("GET", "/app.css", 304, "", "If-None-Match", tag)

	guarded := staticManifest + "  about: {route: GET /folder/about.html}\n"
	if err := os.WriteFile(filepath.Join(dir, "covey.yaml"), []byte(guarded), 0o644); err != nil {
		t.Fatal(err)
	}
	c.covey("deploy", dir, "--prune=false", "--data-dir", n.dir)
	expect("GET", "/folder/about.html", 401, "")
	expect("GET", "/folder/about", 404, "")

	c.covey("app", "limits", "default", "--max-storage", "2MiB", "--data-dir", n.dir)
	if err := os.WriteFile(filepath.Join(dir, "public/zeros"), make([]byte, 2<<20), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := covey("deploy", dir, "--prune=false", "--data-dir", n.dir); err == nil || !strings.Contains(err.Error(), "--max-storage") {
		t.Errorf("files that are small only while packed: %v", err)
	}
}

// visit returns the status and the body that a stranger gets for a path of the default app.
func (n *node) visit(t *testing.T, path string) string {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), "GET", n.url()+"/app/default"+path, nil)
	resp, err := webClient().Do(r)
	check(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	check(t, err)
	return fmt.Sprintf("%d %s", resp.StatusCode, body)
}

func TestTheAPIDoesNotPublishPrivateFilesByDefault(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	cfg := client.DefaultConfig()
	cfg.Confirm = func(string) error { return nil }
	n, cl := c.nodes[0], c.clientWith(cfg)
	deploy := func(page string, publish ...string) {
		t.Helper()
		var code bytes.Buffer
		w := zip.NewWriter(&code)
		files := fstest.MapFS{}
		for name, text := range map[string]string{"index.html": page, "404.html": "lost", "notes": privateKey, "users": "SQLite format 3\x00", "schema.sql": "sql"} {
			files["public/"+name] = &fstest.MapFile{Data: []byte(text), Mode: 0o644}
		}
		check(t, w.AddFS(files))
		check(t, w.Close())
		up, err := cl.Upload(t.Context(), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(code.Bytes())), nil }, int64(code.Len()))
		check(t, err)
		spec := wire.FunctionSpec{Runtime: "static", Publish: publish, Artifacts: []wire.Artifact{{Digest: up.Digest, Size: uint64(up.Size)}}}
		_, err = cl.Deploy(t.Context(), "default", "site", wire.DeployRequest{FunctionSpec: spec})
		check(t, err)
	}
	route := func(name, auth string) {
		t.Helper()
		_, err := cl.PutTrigger(t.Context(), "default", name, wire.TriggerSpec{Function: "site", Route: "GET /" + name + "/{path*}", Auth: auth, StaticDir: "public"}, 0)
		check(t, err)
	}
	const missing = "404 lost"
	expect := func(when, folder, page, schema string) {
		t.Helper()
		for name, want := range map[string]string{"": "200 " + page, "none": missing, "notes": missing, "users": missing, "schema.sql": schema} {
			if got := n.visit(t, folder+name); got != want {
				t.Errorf("%s: %s%s is %q, want %q", when, folder, name, got, want)
			}
		}
	}

	deploy("one")
	route("a", "public")
	expect("with the version first", "/a/", "one", missing)
	deploy("two")
	expect("with the route first", "/a/", "two", missing)
	route("b", "private")
	route("b", "public")
	expect("after the route has become public", "/b/", "two", missing)
	deploy("two", "public/*.sql")
	expect("with publish", "/a/", "two", "200 sql")
	_, err := cl.Update(t.Context(), "default", "site", wire.UpdateRequest{Settings: map[string]any{"description": "a"}})
	check(t, err)
	expect("after an update", "/a/", "two", "200 sql")
	deploy("three", "public/*.sql")
	_, err = cl.Update(t.Context(), "default", "site", wire.UpdateRequest{Settings: map[string]any{"publish": nil}})
	check(t, err)
	expect("without publish", "/a/", "three", missing)
	c.covey("rollback", "default/site", "--yes", "--data-dir", n.dir)
	expect("after a rollback", "/a/", "three", "200 sql")
}

func TestAWaivedFileIsServed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	n := c.nodes[0]
	dir := folder(t, "covey.yaml", "name: site\nruntime: static\ncode: dist\nwaive: ['publish:dist/*.sql']", "dist/index.html", "home", "dist/schema.sql", "sql")
	c.covey("deploy", dir, "--data-dir", n.dir)
	c.covey("trigger", "create", "open", "site", "--route", "GET /open/{path*}", "--auth", "public", "--set", "staticDir=public", "--yes", "--data-dir", n.dir)
	if got := n.visit(t, "/open/schema.sql"); got != "200 sql" {
		t.Errorf("got %q", got)
	}
	c.covey("deploy", dir, "--prune=false", "--data-dir", n.dir)
	if versions, err := c.client().Versions(t.Context(), "default", "site"); err != nil || len(versions) != 1 {
		t.Errorf("an unchanged deploy has left %d versions: %v", len(versions), err)
	}
}
