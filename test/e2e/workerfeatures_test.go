package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationWorkerGetsWhatItsEngineHas(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	p := workerProject{T: t, dir: filepath.Join(t.TempDir(), "project"), tools: testenv.Dependency(t, "wrangler")}
	check(t, os.CopyFS(p.dir, os.DirFS("testdata/workerfeatures")))
	check(t, os.Symlink(p.tools+"/node_modules", p.dir+"/node_modules"))
	check(t, os.Mkdir(p.dir+"/public", 0o755))
	script := strings.Repeat("quail();", 20_000)
	p.write("public/app.js", script)
	t.Parallel()
	p.c = newCluster(t, 3)
	p.c.awaitHealthy(3, formTime)
	p.expect(true, "", "runtime", "install", "workerd1", "--from", p.tools+"/workerd.tgz")
	p.write("public/users.sqlite", "")
	p.expect(false, "waive: ['ratelimit:LIMIT', 'publish:public/users.sqlite']", "deploy", "--allow-unauthenticated")
	p.write(".coveyignore", "*.sqlite")
	p.expect(true, "MAIL.send() will fail", "deploy", "--allow-unauthenticated")

	p.answers(0, "/mail", nil, `200 "MAIL.send() failed, because Covey sends no mail; call the HTTP API of a mail provider instead"`)
	p.answers(1, "/limit", nil, "200 [true,false]")
	p.compresses(script)
	p.caches()
	p.logsExceptions()

	const metadata = `^200 \{"id":"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}","tag":"v1","timestamp":"2\d{3}-.*Z"\}$`
	version, _ := p.fetch(2, "/version", nil)
	if !regexp.MustCompile(metadata).MatchString(version) {
		t.Errorf("got %s", version)
	}

	// The engine's port is open while this code runs.
	p.edit("index.js", "const pages", "let n = 1; for (let i = 0; i < 6e8; i++) n = Math.imul(n, 31) + i | 0;\nJSON.parse('{' + n);\nconst pages")
	p.expect(false, "SyntaxError", "deploy", "--yes")
	if after, _ := p.fetch(0, "/version", nil); !strings.HasPrefix(after, version[:strings.Index(version, "timestamp")]) {
		t.Errorf("after a broken deploy: got %s, want %s", after, version)
	}
}

func (p workerProject) compresses(script string) {
	body, header := p.fetch(0, "/app.js", nil, "Accept-Encoding", "gzip")
	if header.Get("Content-Encoding") != "gzip" || len(body) > len(script)/10 {
		p.Errorf("got %d bytes with %v", len(body), header)
	}
	p.answers(1, "/app.js", nil, "304 ", "Accept-Encoding", "gzip", "If-None-Match", header.Get("ETag"))
	p.answers(2, "/app.js", nil, "200 "+script, "Accept-Encoding", "identity")
}

func (p workerProject) caches() {
	// The engine stores nothing in its first half minute.
	testenv.Within(p, 2*testenv.Timeout, "a hit on every node", func() error {
		p.answers(0, "/store?5", nil, "200 null")
		for node := range 3 {
			if got, _ := p.fetch(node, "/match?5", nil); got != "200 5" {
				return fmt.Errorf("node %d: got %s", node, got)
			}
		}
		return nil
	})
	p.answers(0, "/store?40000000", nil, "200 null")
	p.answers(0, "/match?40000000", nil, "200 null")
	// Two such entries exceed what an instance keeps.
	testenv.Eventually(p, "an eviction", func() error {
		if got, _ := p.fetch(0, "/evict?17000000", nil); got != "200 [null,17000001]" {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

func (p workerProject) logsExceptions() {
	for _, path := range []string{"/throw", "/later", "/object", "/caught"} {
		p.fetch(0, path, nil)
	}
	testenv.Eventually(p, "the errors", func() error {
		logs, _ := p.try("logs", "features", "--level", "error")
		for _, where := range []string{"a request", "waitUntil", "an object", "a consumer"} {
			if !regexp.MustCompile(`Uncaught Error: in ` + where + `\s+at fail \(index\.js:`).MatchString(logs) {
				return fmt.Errorf("no stack for %s in:\n%s", where, logs)
			}
		}
		if strings.Contains(logs, "workerd@") || strings.Contains(logs, "no such table") {
			p.Fatalf("got %s", logs)
		}
		return nil
	})
}
