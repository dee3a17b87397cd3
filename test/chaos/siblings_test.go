package chaos

import (
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/covey-bench/grown"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationSiblingsAcrossBrokenLinks(t *testing.T) {
	testenv.Slow(t)
	given := smallCluster()
	given.data = grown.Data{Items: 100, Objects: 10, Messages: 10}
	given.runtimes = "http"
	c, code := newCluster(t, given), t.TempDir()
	c.check(testenv.Build(code, "test/e2e/testdata/siblings"))
	c.check(os.WriteFile(filepath.Join(code, "covey.yaml"), []byte(`{app: shop, name: web, runtime: http, command: ./siblings,
		minInstances: 3, maxInstances: 3, triggers: {all: {route: "/{path*}", auth: public}}}`), 0o644))
	deploy := exec.CommandContext(t.Context(), c.currentBuild(), "deploy", code, "--addr", c.nodes[0].api())
	deploy.Env = append(os.Environ(), "COVEY_TOKEN="+c.token)
	if out, err := deploy.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	await := func(m *machine, path, want string) (got string) {
		t.Helper()
		testenv.Within(t, waitTimeout, path, func() error {
			resp, err := c.plain.Get("http://" + m.api() + "/app/shop" + path)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body) // a part of it fails the comparison
			if got = string(text); !strings.Contains(got, want) {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
		return got
	}
	var at []string
	for _, m := range c.nodes[:2] {
		status, err := c.client(m).Status(t.Context())
		c.check(err)
		at = append(at, strings.TrimPrefix(await(m, "/address", status.Node), "at "))
	}
	via := func(to, path string) string { return "/via?" + url.Values{"to": {to}, "path": {path}}.Encode() }
	fromFirst := func(path, want string) {
		t.Helper()
		await(c.nodes[0], via(at[0], path), want)
	}
	cut := func(m *machine) (heal func()) {
		one, other := []netip.Addr{m.addr}, []netip.Addr{c.nodes[1].addr}
		there, back := c.net.cut(one, other), c.net.cut(other, one)
		return func() { there(); back() }
	}

	fromFirst("/hold?to="+at[1], "holding")
	defer cut(c.nodes[0])()
	fromFirst("/held", "0")
	fromFirst(via(at[1], "/address"), "at "+at[1]) // through the third node

	fromFirst("/hold?to="+at[1], "holding")
	defer cut(c.nodes[2])()
	fromFirst("/held", "0")
	fromFirst(via(at[1], "/address"), "connection refused")
}
