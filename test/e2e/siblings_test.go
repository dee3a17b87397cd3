package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// sibling is an instance of testdata/siblings. The test reaches it through a node, or through another instance.
type sibling struct {
	t       *testing.T
	base    string // the URL of its function on a node
	through string // if set, the address to which that function passes requests on
}

func (s sibling) get(path string) string {
	if s.through != "" {
		path = viaPath(s.through, path)
	}
	resp, err := (&http.Client{Transport: webClient().Transport, Timeout: testenv.Timeout}).Get(s.base + path)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // a part of it fails the comparison
	return string(text)
}

func viaPath(to, path string) string {
	return "/via?" + url.Values{"to": {to}, "path": {path}}.Encode()
}

func (s sibling) at(address string) sibling { return sibling{s.t, s.base, address} }

func (s sibling) expect(path, want string) {
	s.t.Helper()
	if got := s.get(path); !strings.Contains(got, want) {
		s.t.Errorf("%s through %q: got %.300q, want %.300q", path, s.through, got, want)
	}
}

func (s sibling) await(path, want string) (got string) {
	s.t.Helper()
	testenv.Poll(s.t, func() error {
		if got = s.get(path); !strings.Contains(got, want) {
			return fmt.Errorf("%s through %q: got %.300q, want %q", path, s.through, got, want)
		}
		return nil
	})
	return got
}

// deploySiblings deploys APP/NAME with more settings, and returns it as entered through each node.
func (c *cluster) deploySiblings(t *testing.T, app, name, settings string) (entries []sibling) {
	t.Helper()
	dir := t.TempDir()
	shell(t, `cp "$1" "$2"`, filepath.Join(filepath.Dir(coveyBin), "siblings"), dir)
	manifest := fmt.Sprintf(`{app: %s, name: %s, runtime: http, command: ./siblings, stopTimeout: 5m, idleTTL: 1h,
		triggers: {%[2]s: {route: "/%[2]s/{path*}", auth: public}}, %s}`, app, name, settings)
	if err := os.WriteFile(dir+"/covey.yaml", []byte(manifest), 0o644); err != nil {
		t.Fatal(err)
	}
	c.covey("deploy", dir, "--data-dir", c.nodes[0].dir)
	for _, n := range c.nodes {
		entries = append(entries, sibling{t: t, base: n.url() + "/app/" + app + "/" + name})
	}
	return entries
}

func TestIntegrationInstancesReachTheirSiblings(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newClusterWith(t, 3, func(i int) []string { return []string{"--node-label", fmt.Sprint("n=", i), "--runtimes", "http"} })
	c.awaitHealthy(3, formTime)
	admin := operator{t, c.nodes[0].dir}
	admin.do("bucket create shop/state")
	const everywhere = "minInstances: 3, maxInstances: 3, network: [], "
	web := c.deploySiblings(t, "shop", "web", everywhere)
	first := web[0]
	addresses := func() (all []string) {
		for i, n := range c.nodes {
			all = append(all, strings.TrimPrefix(web[i].await("/address", strings.ToLower(c.id(n))), "at "))
		}
		return all
	}
	old := addresses()
	for _, from := range old {
		for _, to := range old {
			first.at(from).expect(viaPath(to, "/address"), "at "+to)
		}
	}
	first.at(old[1]).expect(viaPath(old[2], "/large"), strings.Repeat("quail", 1<<20))

	for _, name := range [][2]string{{"shop", "other"}, {"rival", "web"}} {
		admin.do("app limits %s --private-network *.covey.internal:15707", name[0])
		stranger := c.deploySiblings(t, name[0], name[1], `nodeSelector: {n: 0}, network: [internet, "*.covey.internal:15707"]`)[0]
		own := strings.TrimPrefix(stranger.await("/address", "at "), "at ")
		stranger.at(own).expect("/address", "at "+own)
		for _, to := range append(old, "127.0.0.1:15707") {
			if got := stranger.at(to).get("/address"); got != "at "+own && !strings.Contains(got, "connection refused") {
				t.Errorf("%v dialed %s: %s", name, to, got)
			}
		}
		first.at(old[1]).expect(viaPath(own, "/address"), "connection refused")
	}

	// The staged instance and each later one call an old instance before they are ready, and are called back.
	first.at(old[1]).expect("/linger", "true")
	c.deploySiblings(t, "shop", "web", everywhere+fmt.Sprintf("env: {GREET: %q}", old[1]))
	lastWords := func(address string) {
		t.Helper()
		s := first.at(address)
		s.await("/stopping", "true")
		s.expect("/store", "200")
		s.expect(viaPath(strings.TrimPrefix(first.get("/address"), "at "), "/stopping"), "false")
	}
	lastWords(old[1])
	first.at(old[2]).await("/address", "connection refused")
	now := addresses()

	var background sync.WaitGroup
	defer background.Wait()
	first.at(now[2]).expect("/linger", "true")
	first.at(now[0]).expect("/hold?to="+now[2], "holding")
	background.Go(c.nodes[2].stop)
	lastWords(now[2])
	first.at(now[2]).get("/exit")
	background.Wait()
	first.at(now[0]).await("/held", "0")
	first.at(now[2]).expect("/address", "connection refused")
	c.nodes[2].start("--runtimes", "http")
	c.awaitHealthy(3, formTime)
	first.at(now[2]).expect("/address", "connection refused")

	first.at(now[1]).expect("/linger", "true")
	var progress atomic.Value
	ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
	defer cancel()
	id := c.id(c.nodes[1])
	background.Go(func() {
		if err := c.client(c.nodes[0]).RemoveNode(ctx, id, false, func(r wire.Removal) { progress.Store(r.Progress) }); err != nil {
			t.Errorf("delete the node: %v", err)
		}
	})
	testenv.Until(t, "the deletion waits for the instances", func() bool { return strings.Contains(fmt.Sprint(progress.Load()), "instances to stop") })
	lastWords(now[1])
	for _, address := range []string{old[1], now[1]} {
		first.at(address).get("/exit")
	}
	background.Wait()
}

func TestIntegrationSiblingsWithoutNetworkNamespaces(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	testenv.Program(t, "setpriv")
	n := newNode(t, "node-1")
	n.bin = launcher(t, "setpriv --bounding-set -net_raw")
	n.start("--init", "--runtimes", "http")
	c := &cluster{t: t, nodes: []*node{n}}
	first := c.deploySiblings(t, "shop", "web", "")[0]
	address := strings.TrimPrefix(first.await("/address", "at 127."), "at ")
	c.deploySiblings(t, "shop", "web", fmt.Sprintf("env: {GREET: %q}", address))
}
