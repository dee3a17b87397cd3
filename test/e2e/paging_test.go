package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// threePages is more than two of a node's largest pages.
const threePages = 2100

// fillStores gives the tables plain and typed, and the bucket files, threePages entries each.
func fillStores(t *testing.T, c *cluster) {
	o, cl := operator{t, c.nodes[0].dir}, c.client()
	o.do("table create plain")
	o.do("table create typed --key id")
	o.do("bucket create files")
	var lines []byte
	var writes errgroup.Group
	writes.SetLimit(32)
	for i := range threePages {
		key := fmt.Sprintf("entry-%04d", i)
		lines = fmt.Appendf(lines, `{"Item":{"id":{"S":%q}}}`+"\n", key)
		writes.Go(func() error {
			if _, err := cl.PutItem(t.Context(), "default", "plain", key, nil, client.ItemWrite{}); err != nil {
				return err
			}
			return cl.PutObject(t.Context(), "default", "files", key, "", openText("x"), 1)
		})
	}
	check(t, writes.Wait())
	_, err := cl.ImportItems(t.Context(), "default", "typed", lines, 1)
	check(t, err)
}

func openText(text string) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
}

// wantEntries checks that a listing names n entries, each once.
func wantEntries(t *testing.T, what, listing string, n int) {
	t.Helper()
	names := regexp.MustCompile(`entry-\d+`).FindAllString(listing, -1)
	if distinct := len(slices.Compact(slices.Sorted(slices.Values(names)))); len(names) != n || distinct != n {
		t.Errorf("%s names %d entries, of which %d differ; want %d", what, len(names), distinct, n)
	}
}

func TestListingsOfDataReadThreePages(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o, cl := operator{t, c.nodes[0].dir}, c.client()
	fillStores(t, c)
	var events []wire.Publication
	for i := range threePages {
		events = append(events, wire.Publication{Event: wire.Event{Text: fmt.Sprintf("entry-%04d", i)}})
	}
	for _, kind := range []string{"stream", "queue"} {
		o.do("%s create events", kind)
		for batch := range slices.Chunk(events, 700) {
			_, err := cl.Publish(t.Context(), "default", kind, "events", batch...)
			check(t, err)
		}
	}
	for _, command := range []string{
		"stream read stream/events --limit 3000", "stream read stream/events --limit 0 -o json", "queue peek queue/events --limit 0",
		"item list plain", "item list typed", "item list typed -o json", "table export typed", "object list files", "object list files -o json",
	} {
		out := o.do("%s", command)
		wantEntries(t, command, out, threePages)
		if strings.Contains(command, "list") && strings.HasSuffix(command, "json") && !json.Valid([]byte(out)) {
			t.Errorf("%s prints invalid JSON", command)
		}
	}
	wantEntries(t, "a limit", o.script(true, "go on with --position 2051", "covey stream read stream/events --limit 2050 2>&1"), 2050)
	wantEntries(t, "the default limit", o.script(true, "go on with --after 100", "covey queue peek queue/events -o json 2>&1"), 100)

	records, err := cl.Read(t.Context(), "default", "stream", "events", client.ReadQuery{Max: 3000})
	check(t, err)
	wantEntries(t, "Read", fmt.Sprint(records), threePages)
	items, err := cl.Items(t.Context(), "default", "plain", "", "", client.All)
	check(t, err)
	wantEntries(t, "Items", fmt.Sprint(items), threePages)

	received := o.do("queue receive events --limit 250 -o json")
	if wantEntries(t, "receive", received, 250); !json.Valid([]byte(received)) {
		t.Error("receive prints invalid JSON")
	}
	wantEntries(t, "the rest of the queue", o.do("queue peek queue/events --limit 0"), threePages-250)

	// These exceed the bytes of a page long before its count.
	o.do("stream create large")
	for i := range 90 {
		text := fmt.Sprintf("entry-%d %s", i, strings.Repeat("x", 200<<10))
		_, err := cl.Publish(t.Context(), "default", "stream", "large", wire.Publication{Event: wire.Event{Text: text}})
		check(t, err)
	}
	wantEntries(t, "large events", o.do("stream read large"), 90)
}

// These entries are costly to make, so a proxy shrinks the pages instead.
func TestListingsOfCallsReadThreePages(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "exec"} })
	o := operator{t, c.nodes[0].dir}
	const entries, pageSize = 5, 2
	var pages atomic.Int32
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		query := r.In.URL.Query()
		for _, name := range []string{"max", "limit"} {
			if n, _ := strconv.Atoi(query.Get(name)); n > 0 && r.In.Method == http.MethodGet {
				query.Set(name, strconv.Itoa(min(n, pageSize)))
				pages.Add(1)
			}
		}
		r.Out.URL.Scheme = "http"
		r.Out.URL.Host = c.nodes[0].api
		r.Out.URL.RawQuery = query.Encode()
	}})
	defer proxy.Close()
	o.deployLine("quick", "cat")
	o.deployLine("fails", "exit 65")
	o.deployLine("durable", `echo '{"Status":"SUCCEEDED","Result":"1"}'`, "--set", "durable=true")
	o.deployLine("waits", "cat")
	o.do("trigger create waits waits --async")
	o.do("trigger pause waits")
	for i := range entries {
		o.do("invoke quick -d 1 --async --wait --request-id entry-%d", i)
		o.do("invoke waits -d 1 --async --request-id entry-1%d", i)
		o.do("invoke fails -d 1 --async --request-id entry-2%d", i)
		o.do("invoke durable -d 1 --execution entry-%d", i)
		o.do("queue create entry-%d", i)
	}
	testenv.Until(t, "all calls have failed", func() bool { return strings.Count(o.do("dlq list async/fails"), "entry-") == entries })
	for command, want := range map[string]int{
		"invocation list quick": entries, "invocation list --async": 3 * entries, "dlq list async/fails": entries,
		"execution list": entries, "cluster audit --object queue": entries,
	} {
		pages.Store(0)
		wantEntries(t, command, o.script(true, "", "COVEY_TOKEN=%s covey %s --addr %s", c.token, command, proxy.URL), want)
		if pages.Load() < 3 {
			t.Errorf("%s has read %d pages", command, pages.Load())
		}
	}
	o.script(true, "older calls exist", "covey invocation list quick --limit 4 2>&1")
}

func TestIntegrationSDKsListThreePages(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	fillStores(t, c)
	dir := folder(t, "python/main.py", `import covey
def handler(e, c):
    return [item.key for item in getattr(covey, e["kind"])(e["name"]).list()]
`, "nodejs/index.js", `const covey = require('covey');
exports.handler = async (e) => {
	const keys = [];
	for await (const item of covey[e.kind](e.name).list()) keys.push(item.key);
	return keys;
};`)
	check(t, testenv.Build(dir, "test/fixtures/lister"))
	for _, function := range []string{"python", "nodejs", "lister"} {
		o.do("deploy %[2]s %[1]s/%[2]s --timeout 2m", dir, function)
		for name, kind := range map[string]string{"plain": "table", "typed": "table", "files": "bucket"} {
			wantEntries(t, function+" on "+name, o.do(`invoke %s -d {"kind":%q,"name":%q}`, function, kind, name), threePages)
		}
	}
}
