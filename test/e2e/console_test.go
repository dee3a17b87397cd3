package e2e

import (
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// visitor is a browser without JavaScript.
type visitor struct {
	t      testing.TB
	client *http.Client
	origin string
}

// visit follows a sign-in link for a token.
func (c *cluster) visit(t testing.TB, token string) (v *visitor, link string) {
	made, err := (&cluster{t: t, nodes: c.nodes, token: strings.TrimSpace(token)}).client(c.nodes[0]).ConsoleLink(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	jar, _ := cookiejar.New(nil)
	origin, link, _ := strings.Cut(made.URL, "/console/")
	v = &visitor{t, &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: frontTLS()}}, origin}
	t.Cleanup(v.client.CloseIdleConnections)
	v.expect("GET", link, "", 200, "Sign out")
	return v, link
}

// expect requests a page. It repeats a GET, because a page leaves out what is late.
func (v *visitor) expect(method, path, origin string, status int, want string) (body string) {
	v.t.Helper()
	await(v.t, formTime, method+" "+path, func() error {
		r, _ := http.NewRequestWithContext(v.t.Context(), method, v.origin+"/console/"+path, nil)
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		resp, err := v.client.Do(r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		if body = string(text); resp.StatusCode != status || !strings.Contains(body, want) {
			err = fmt.Errorf("got %d, want %d and %q:\n%s", resp.StatusCode, status, want, body)
		}
		if err != nil && (method != "GET" || resp.StatusCode == http.StatusInternalServerError) {
			v.t.Fatalf("%s %s: %v", method, path, err)
		}
		return err
	})
	return body
}

func liveAlias(t *testing.T, c *cluster, function string) wire.Alias {
	f, err := c.client().Function(t.Context(), "default", function)
	check(t, err)
	return f.Aliases[slices.IndexFunc(f.Aliases, func(a wire.Alias) bool { return a.Name == "live" })]
}

func TestConsoleHasTheRightsOfItsToken(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	admin, link := c.visit(t, c.token)
	admin.expect("GET", "", "", 200, "covey new hello")
	c.deploy("noted", wire.FunctionSpec{})
	c.deploy("noted", wire.FunctionSpec{TimeoutMS: 5000})
	o.do("queue create default/noted-jobs")
	o.do("table create default/noted-items --key id")
	o.do("queue send noted-jobs -d {}")
	o.expect(false, "", "invoke noted -d <script>")
	o.expect(true, "default/noted:2", "invocation list --failed")
	o.expect(true, `"errors": 1`, "invocation stats -o json")
	failed, err := c.client().History(t.Context(), wire.HistoryQuery{})
	if err != nil || len(failed.Groups) != 1 {
		t.Fatalf("got %+v, %v", failed, err)
	}

	confined, _ := c.visit(t, o.do("token create --scope deploy --scope read --only-app shop"))
	for _, path := range []string{"", "functions", "queues", "tables", "activity", "usage"} {
		if admin.expect("GET", path, "", 200, "noted"); strings.Contains(confined.expect("GET", path, "", 200, ""), "noted") {
			t.Errorf("the page %q shows another app", path)
		}
	}
	for path, status := range map[string]int{
		"tables/default/noted-items": 403,
		"nodes":                      403, "functions/default/noted": 403, "queues/default/queue/noted-jobs": 403, "invocations/" + failed.Groups[0].RequestID: 404,
	} {
		admin.expect("GET", path, "", 200, "")
		confined.expect("GET", path, "", status, "")
	}

	for path, status := range map[string]int{
		"calls?app=default": 404, "groups?app=default": 404, "calls/default?id=x": 403, "calls/default/result?id=x": 403, "queues/default/queue/noted-jobs/1": 403,
		"queues/default/queue/noted-jobs/1/payload": 403, "tables/default/noted-items/download?key=x": 403, "buckets/default/files/download?key=x": 403,
	} {
		confined.expect("GET", path, "", status, "")
	}
	for _, unknown := range []string{
		"calls?app=nope", "releases?app=nope", "executions/default/nope", "executions/default/noted/nope", "queues/nope/async/f", "queues/default/async/nope", "calls/default?id=nope",
	} {
		admin.expect("GET", unknown, "", 404, "")
	}

	reader, _ := c.visit(t, o.do("token create --scope read --description reader"))
	live := liveAlias(t, c, "noted")
	query := fmt.Sprintf("?app=default&name=noted&from=2&revision=%d&to=1&percent=10&node=%s", live.Revision, c.id(c.nodes[0]))
	for name := range strings.FieldsSeq("rollback shift drain") {
		admin.expect("GET", "actions/"+name+query, "", 200, "covey ")
	}
	for name := range strings.FieldsSeq("rollback shift promote undo restore pause resume repair repair-all drain undrain retry cancel retry-group cancel-group redrive discard hasten delete") {
		reader.expect("POST", "actions/"+name+query, reader.origin, 403, "lacks the")
	}
	reader.expect("POST", "functions/default/noted/call", reader.origin, 403, "")
	for _, origin := range []string{"", "null", c.nodes[0].url()} {
		admin.expect("POST", "actions/rollback"+query, origin, 403, "")
	}
	admin.expect("GET", "actions/rollback?app=default&name=x%3Brm", "", 404, "")
	admin.expect("POST", "actions/rollback?app=default&name=noted&from=3", admin.origin, 409, "version 2 is live now")
	admin.expect("GET", "functions/default/noted", "", 200, "runs version 2")
	admin.expect("POST", "actions/shift"+query, admin.origin, 200, "")
	admin.expect("GET", "functions/default/noted?tab=versions", "", 200, "10% of calls")
	admin.expect("POST", "actions/drain"+query, admin.origin, 409, "No other node takes calls") // the answer has not seen that warning

	// Functions share the host, so their routes must not get the cookie.
	if cookies := admin.client.Jar.Cookies(&url.URL{Scheme: "https", Host: c.nodes[0].api, Path: "/app/default/x"}); len(cookies) > 0 {
		t.Errorf("a function would get %v", cookies)
	}
	tokens, _ := c.client().Tokens(t.Context())
	for _, token := range tokens {
		if token.Description == "reader" {
			o.do("token delete %s --yes", token.ID)
		}
	}
	reader.expect("GET", "functions", "", 200, "Sign in")
	reader.expect("GET", link, "", 401, "was used before")
	admin.expect("POST", "signout", admin.origin, 200, "Sign in")
	admin.expect("GET", "functions", "", 200, "Sign in")
}

// With SCREENSHOTS set to a directory, it also saves every page there.
func TestIntegrationConsoleLeadsFromAFailureToItsRepair(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	chromium, playwright, axe := testenv.Program(t, "chromium-headless-shell"), testenv.Dependency(t, "playwright"), testenv.Dependency(t, "axe")
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	const manifest = "app: shop\nname: invoice\nidempotent: true\nmaxInstances: 3\nsources: {queue/orders: {}, bucket/scans: {}, table/bills: {key: [id], indexes: {byDay: {key: [day]}}}}\ntriggers:\n  bill: {queue: orders, attempts: 1}\n" +
		"  web: {route: GET /invoices, auth: public}\n  www: {route: GET /www, auth: public, domains: [shop.example.com]}\n"
	good := folder(t, "covey.yaml", manifest, "main.py", "def handler(event, context):\n    return 'billed'\n")
	bad := folder(t, "covey.yaml", manifest, "main.py", "def handler(event, context):\n    print('\\x1b[32mbilling\\x1b[0m')\n    return {}[event.get('field', 'vat_id')]\n")
	operator{t, c.nodes[0].dir}.do("deploy %s", good)
	shell(t, `NODE_PATH=$1/node_modules:$2/node_modules HOME=$3; export NODE_PATH HOME; shift 3; /usr/bin/node testdata/console.js "$@"`,
		playwright, axe, t.TempDir(), chromium, coveyBin, c.nodes[0].dir, bad, c.token,
		fmt.Sprint(c.nodes[0].api, ",", c.nodes[1].api, ",", c.nodes[2].api), fmt.Sprint(c.nodes[2].pid(), ",", c.nodes[1].pid()), os.Getenv("SCREENSHOTS"))
	for _, n := range c.nodes[1:] { // the script has killed them
		<-n.running().exited
		n.proc = nil
	}
}

// playScenes runs scenes of testdata/consolework.js against a new node. scheme replaces that of the console's address, unless it is empty.
func playScenes(t *testing.T, scheme, scenes string) {
	chromium, playwright, axe := testenv.Program(t, "chromium-headless-shell"), testenv.Dependency(t, "playwright"), testenv.Dependency(t, "axe")
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 1)
	if strings.Contains(scenes, "groups") {
		nodetest.Deploy(t, c.client(), "shop/nap", builtExample("durable"), wire.FunctionSpec{Durable: true})
	}
	admin, _ := c.visit(t, c.token)
	origin := admin.origin
	if scheme != "" {
		origin = scheme + origin[strings.Index(origin, "://"):]
	}
	shell(t, `NODE_PATH=$1/node_modules:$2/node_modules HOME=$3; export NODE_PATH HOME; shift 3; /usr/bin/node testdata/consolework.js "$@"`,
		playwright, axe, t.TempDir(), chromium, coveyBin, c.nodes[0].dir, c.token, c.nodes[0].api, origin, scenes, os.Getenv("SCREENSHOTS"))
}

// It is short enough for every commit.
func TestIntegrationConsoleRetriesCallsAndRunsNoObject(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	playScenes(t, "", "failures objects")
}

// The scene "looks" makes the others check each page with axe-core and with the keyboard. SCREENSHOTS works as above.
func TestIntegrationConsoleShowsTheWork(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, scenes := range []string{"failures waiting", "map queues", "counting", "objects tables", "versions durable nodes"} {
		t.Run(scenes, func(t *testing.T) { playScenes(t, "", "looks "+scenes) })
	}
	t.Run("over HTTPS", func(t *testing.T) { playScenes(t, "https", "failures objects") })
	t.Run("behind nginx", func(t *testing.T) { playScenes(t, "", "failures objects") })
}

// The scenes are in testdata/consoletruth.js.
func TestIntegrationConsoleTellsTheTruth(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, scene := range []string{"causes", "groups", "arrivals", "remedies", "outage", "searches"} {
		t.Run(scene+" on a desktop", func(t *testing.T) { playScenes(t, "", "looks mouse "+scene) })
		t.Run(scene+" on a phone", func(t *testing.T) { playScenes(t, "", "phone "+scene) })
	}
}

// console follows a trigger of a topic from its lag to its dead letters.
func (k *kafkaRig) console(t *testing.T) {
	k.topic(t, "seen", 1)
	k.handle(func(context.Context, relayed) any { return nil })
	k.succeed(t, "trigger create seen relay --kafka k/seen --set start=all --attempts 1")
	k.lags(t, "seen", 0)
	k.succeed(t, "trigger pause seen")
	k.produce(t, &kgo.Record{Topic: "seen", Value: []byte(`"one"`)}, &kgo.Record{Topic: "seen", Value: []byte(`"two"`)})
	k.lags(t, "seen", 2)
	admin, _ := k.visit(t, k.token)
	admin.expect("GET", "queues", "", 200, "2 messages waiting")
	admin.expect("GET", "queues/default/trigger/seen", "", 200, "2 waiting on k.")
	await(t, kafkaWait, "the chart has the lag", func() error {
		depths, err := k.api.Depths(t.Context(), "default", "trigger", "seen")
		if err == nil && (len(depths) == 0 || depths[0].Unfinished != 2 || depths[0].Oldest != 0) {
			return fmt.Errorf("it has %+v", depths)
		}
		return err
	})
	paused := admin.expect("GET", "queues/default/trigger/seen", "", 200, "its trigger is paused")

	k.handle(func(context.Context, relayed) any { return make(chan int) }) // it has no JSON, so the function fails
	_, resume, _ := strings.Cut(paused, `href="/console/actions/resume`)
	resume, _, _ = strings.Cut(resume, `"`)
	admin.expect("POST", "actions/resume"+html.UnescapeString(resume), admin.origin, 200, "Resumed the trigger")
	admin.expect("GET", "queues/default/trigger/seen?status=failed", "", 200, "2 failed messages")
	admin.expect("GET", "queues/default/trigger/seen?status=failed", "", 200, "JSONDecodeError")
	admin.expect("GET", "actions/redrive?app=default&queue=trigger/seen", "", 200, "Retry 2 dead letters of trigger/seen")
	k.succeed(t, "dlq purge trigger/seen --yes")
	k.succeed(t, "trigger delete seen --yes")
}
