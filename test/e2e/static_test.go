package e2e

import (
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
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
	for _, name := range []string{"prod.env", "a/id_rsa", "terraform.tfstate.backup", ".git/config"} {
		c.covey("object", "copy", filepath.Join(dir, "outside"), "files:public/"+name, "--data-dir", n.dir)
		expect("GET", "/bucket/"+name, 404, "")
	}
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
