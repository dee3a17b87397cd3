package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// This is the conformance suite of the clients. One list of cases runs against Go's caller and the Python and npm
// packages over TLS, against those packages inside a function, and against their fakes.
// The callee is first a function, and then a task. clientfaults_test.go adds the faults.

const day = 24 * 3600

var conformanceCases = map[string]func(sdkUser){
	"results": conformResults, "errors": conformErrors, "options": conformOptions, "refusals": conformRefusals, "many": conformMany,
	"groups": conformGroups, "order": conformOrder, "messages": conformMessages, "tables": conformTables, "buckets": conformBuckets,
	"duplicates": conformDuplicates, "cancellation": conformCancellation, "inheritance": conformInheritance, "selectors": conformSelectors,
	"unique": conformUnique, "after": conformAfter, "schedules": conformSchedules, "schedule refusals": conformScheduleRefusals,
}

// outsideClients are those that talk to a cluster over HTTP.
var outsideClients = []string{"go", "python", "python-async", "python-copy", "typescript"}

var allClients = slices.Concat(outsideClients, []string{"inside-python", "inside-node", "python-fake", "typescript-fake"})

// clientCluster is a cluster with the app in testdata/clients.
type clientCluster struct {
	*cluster
	sdks
}

func newClientCluster(t *testing.T, nodes int) clientCluster {
	t.Helper()
	s := prepareSDKs(t)
	c := clientCluster{newClusterWith(t, nodes, func(int) []string { return []string{"--runtimes", "python,nodejs"} }), s}
	c.awaitHealthy(nodes, formTime)
	c.covey("deploy", "--yes", "testdata/clients", "--data-dir", c.nodes[0].dir)
	return c
}

// at returns the variables for reaching the cluster over TLS at some addresses, by default those of all nodes.
func (c clientCluster) at(addresses ...string) []string {
	if len(addresses) == 0 {
		for _, n := range c.nodes {
			addresses = append(addresses, n.api)
		}
	}
	return []string{"COVEY_ADDR=https://" + strings.Join(addresses, ",https://"), "COVEY_TOKEN=" + c.token}
}

func TestIntegrationClientsConform(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClientCluster(t, 1)
	c.fillPageOfSchedules(t)
	for _, name := range allClients {
		t.Run(name, func(t *testing.T) { c.conform(t, name) })
	}
	t.Run("lost answers", func(t *testing.T) { testLostAnswers(t, c) })
	t.Run("merging", func(t *testing.T) { testMerging(t, c) })
	t.Run("patience", func(t *testing.T) { testPatience(t, c) })
	t.Run("forked child", func(t *testing.T) {
		u := sdkUser{t, c.start(t, "python", c.at()...)}
		if err := u.fails(op("invoke", "task", fields{"fork": true}), "Forked"); !strings.Contains(err.Message, "covey.Client") {
			t.Errorf("got %+v, want the remedy", err)
		}
	})
	t.Run("login", func(t *testing.T) { testLogin(t, c) })
	t.Run("scopes", func(t *testing.T) { testScopes(t, c) })
	t.Run("gunicorn", func(t *testing.T) { testGunicorn(t, c) })
	t.Run("tasks", func(t *testing.T) {
		c.turnCalleesIntoTasks(t)
		var all sync.WaitGroup // t.Parallel would make them wait for the slots of other tests
		for _, name := range allClients {
			all.Go(func() { t.Run(name, func(t *testing.T) { c.conform(t, name, "CALLEE=task") }) })
		}
		all.Wait()
	})
	t.Run("trust", func(t *testing.T) { testTrust(t, c) }) // last, because it rotates the CA
}

// conform runs all cases with one client.
func (c clientCluster) conform(t *testing.T, name string, env ...string) {
	d := insideDriver(c.client(), name)
	if !strings.HasPrefix(name, "inside-") {
		d = c.start(t, name, append(c.at(), env...)...)
	}
	if !strings.HasSuffix(name, "-fake") { // it runs no schedule
		defer sdkUser{t, d}.startSchedule()()
	}
	for title, conform := range conformanceCases {
		t.Run(title, func(t *testing.T) { conform(sdkUser{t, d}) })
	}
}

// turnCalleesIntoTasks replaces the functions task and task-node with tasks of those names. Earlier cases have left calls waiting for them.
func (c clientCluster) turnCalleesIntoTasks(t *testing.T) {
	// A call that names a version would stop the move.
	must[int](sdkUser{t, goDriver(t, c.at())}, op("cancel").on("select", "").with(fields{"function": "task:1", "status": "waiting"}))
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/clients")))
	text, err := os.ReadFile(dir + "/covey.yaml")
	check(t, err)
	text = regexp.MustCompile(`(?m)^  task(-node)?: .*\n`).ReplaceAll(text, nil)
	text = append(text, "  pool: {folder: node, runtime: nodejs, handler: 'tasks:driver'}\n"...)
	check(t, os.WriteFile(dir+"/covey.yaml", text, 0o644))
	c.covey("deploy", "--yes", dir, "--data-dir", c.nodes[0].dir)
}

func (u sdkUser) submit(payload, options fields) string {
	u.t.Helper()
	return must[string](u, op("submit", "task", payload).with(options))
}

// callee returns the function whose handler uses the client's own SDK, if the client is inside a function.
func (u sdkUser) callee() string {
	if u.is("/inside-node/") {
		return "task-node"
	}
	return "task"
}

func conformResults(u sdkUser) {
	event := fields{"text": "Grüße 🐦", "list": []any{1, nil, 2.5}}
	u.want(op("invoke", "task", event), event)
	u.want(op("invoke", "task:live", event), event)
	id := u.submit(fields{"progress": fields{"pages": 3}}, nil)
	u.want(op("wait", id), fields{"progress": fields{"pages": 3}})
	u.want(op("status", id), fields{"id": id, "function": "task", "status": "succeeded", "attempts": 1, "progress": fields{"pages": 3}, "priority": "normal"})
	u.want(op("cancel", id), false)
	for _, count := range []int{1, 200} { // a client gets these as headers
		u.want(op("invoke", "task", fields{"headers": count}), fields{"headers": count})
	}
	large := fields{"text": strings.Repeat("x", 2<<20)}
	u.want(op("invoke", "task", large), large)
	u.want(op("wait", u.submit(large, nil)), large)
}

func conformErrors(u sdkUser) {
	missing := fields{"needs": "nothing"}
	for _, s := range []step{op("invoke", "task", missing), op("wait", u.submit(missing, nil))} {
		if err := u.fails(s, "Missing"); err.Message != "the item is missing" || err.Platform {
			u.t.Errorf("%s: got %+v", s.Op, err)
		}
	}
	u.fails(op("invoke", "task", fields{"crash": "oops"}), "TypeError")
	u.fails(op("invoke", "task", fields{"status": 404}), "HTTP404")
	if !u.is("-fake/") && !u.is("/go/") { // a fake retries nothing, and Go returns the error of its context
		retried := u.submit(fields{"crash": "oops"}, nil)
		testenv.Eventually(u.t, "a wait that times out names the failure that is being retried", func() error {
			if err := u.fails(op("wait", retried).with(fields{"timeout": 0.2}), "Timeout"); !strings.Contains(err.Message, "oops") {
				return fmt.Errorf("got %q", err.Message)
			}
			return nil
		})
		u.want(op("cancel", retried), true)
	}
	for _, s := range []step{op("invoke", "absent", 1), op("submit", "absent", 1), op("status", "absent"), op("wait", "absent"), op("cancel", "absent")} {
		if err := u.fails(s, "NotFound"); !err.Platform {
			u.t.Errorf("%s: got %+v", s.Op, err)
		}
	}
}

func conformOptions(u sdkUser) {
	group := u.own("Müller & Söhne/?#%")
	options := fields{"group": group, "priority": "high", "delay": 300 * day, "dedup": u.own("once")}
	id := u.submit(nil, options)
	u.want(op("status", id), fields{"status": "waiting", "group": group, "priority": "high"})
	if again := u.submit(nil, options); again != id {
		u.t.Errorf("a duplicate has the ID %s, and the first call %s", again, id)
	}
	options["replace"] = true
	successor := u.submit(nil, options)
	if err := u.fails(op("wait", id), "Cancelled"); !strings.Contains(err.Message, successor) && !u.is("/go/") {
		u.t.Errorf("got %+v, want the successor %s", err, successor)
	}
	if !u.is("-fake/") { // a fake's delays take no time
		u.fails(op("wait", successor).with(fields{"timeout": 0.2}), "Timeout")
		u.fails(op("wait").on("group", group).with(fields{"timeout": 0.2}), "Timeout")
	}
	u.want(op("cancel", successor), true)
	u.fails(op("wait", successor), "Cancelled")
	u.want(op("counts").on("group", group), fields{"cancelled": 2, "total": 2})
	u.want(op("wait", u.submit(fields{"n": 1}, fields{"delay": 0.25})), fields{"n": 1})
	if u.is("/go/") { // it has no attributes, and refuses what a header cannot hold
		return
	}
	for name, key := range map[string]string{"plain": "Zoë", "user_id": "7", "odd-key": " a\r\nX-Covey-Group: b"} {
		u.want(op("wait", u.submit(fields{"attribute": name}, fields{"attributes": fields{name: "Zoë"}, "key": key})), "Zoë")
	}
	tooLargeToMerge := fields{"attribute": "app.user_id", "text": strings.Repeat("x", 2*wire.MaxSubmittedBody)}
	u.want(op("wait", u.submit(tooLargeToMerge, fields{"attributes": fields{"app.user_id": " a&b=+ü "}})), " a&b=+ü ")
	for _, attributes := range []fields{{"userId": "7"}, {"lines": "a\nb"}} {
		u.fails(op("submit_all", "task", []any{1}).with(fields{"attributes": attributes}), "InvalidRequest")
		if !u.is("/inside-") { // a function's own call needs no headers
			u.fails(op("submit", "task", 1).with(fields{"attributes": attributes}), "InvalidRequest")
		}
	}
}

func conformRefusals(u sdkUser) {
	for _, options := range []fields{
		{"group": strings.Repeat("ü", 129)},
		{"group": " padded"},
		{"group": "a\nb"},
		{"group": ".."},
		{"priority": "urgent"},
		{"key": strings.Repeat("k", 4097)},
		{"dedup": strings.Repeat("k", 4097)},
		{"replace": true},
		{"unique": strings.Repeat("k", 4097)},
		{"unique": "k", "dedup": "k", "replace": true},
		{"after": strings.Repeat("ü", 129)},
		{"after": " padded"},
		{"after": "a\nb"},
		{"delay": 367 * day},
	} {
		u.fails(op("submit", "task", 1).with(options), "InvalidRequest")
	}
	u.fails(op("submit", "task:1", 1).with(fields{"delay": 8 * day}), "InvalidRequest")
	u.fails(op("cancel").on("select", "").with(fields{}), "InvalidRequest")
	u.fails(op("cancel").on("group", ""), "InvalidRequest")
	if !u.is("/inside-") { // the step itself would be too large
		u.fails(op("invoke", "task", strings.Repeat("x", 7<<20)), "TooLarge")
	}
}

func conformMany(u sdkUser) {
	var payloads []any
	for n := range 300 { // more than one request holds
		payloads = append(payloads, fields{"n": n})
	}
	payloads[100] = fields{"n": 100, "text": strings.Repeat("x", 40<<10)} // too large for such a request
	group := u.own("many")
	ids := must[[]string](u, op("submit_all", "task", payloads).with(fields{"group": group}))
	if len(ids) != len(payloads) {
		u.t.Fatalf("got %d IDs", len(ids))
	}
	u.want(op("wait").on("group", group), fields{"succeeded": 300, "total": 300})
	for _, n := range []int{0, 100, 299} {
		u.want(op("wait", ids[n]), fields{"n": n})
	}
	var listed []string
	for _, call := range must[[]struct{ ID string }](u, op("list").on("group", group)) { // three pages
		listed = append(listed, call.ID)
	}
	if !slices.Equal(slices.Sorted(slices.Values(listed)), slices.Sorted(slices.Values(ids))) {
		u.t.Errorf("the list has %d calls, or others than those submitted", len(listed))
	}
	with := func(options fields) any { return fields{"options": options} }
	twins := must[[]string](u, op("submit_all", "task", []any{with(fields{"dedup": group}), with(fields{"dedup": group})}).with(fields{"each": true}))
	if len(twins) != 2 || twins[0] != twins[1] {
		u.t.Errorf("duplicates have the IDs %q", twins)
	}
	mixed := op("submit_all", "task", []any{with(fields{}), with(fields{"priority": "urgent"})}).with(fields{"each": true})
	ids = u.fails(mixed, "InvalidRequest").IDs
	storesFirst := len(ids) == 2 && ids[0] != "" && ids[1] == ""
	if !storesFirst && !u.is("/go/") { // Go checks all options before it stores a call
		u.t.Errorf("after a refusal, the IDs are %q", ids)
	}
}

func conformGroups(u sdkUser) {
	acme, other, fix := u.own("acme"), u.own("other"), u.own("fix")
	failed := u.submit(fields{"needs": fix}, fields{"group": acme})
	u.submit(fields{}, fields{"group": acme})
	u.submit(fields{"needs": fix}, fields{"group": other})
	u.want(op("wait").on("group", acme), fields{"succeeded": 1, "failed": 1, "total": 2})
	u.want(op("wait").on("group", other), fields{"failed": 1})
	selected := must[[]struct{ ID string }](u, op("list").on("select", "").with(fields{"group": acme, "function": "task", "error_type": "Missing"}))
	if len(selected) != 1 || selected[0].ID != failed {
		u.t.Errorf("selected %v, want %s", selected, failed)
	}
	must[any](u, op("put", fix, 1).on("table", "notes"))
	u.want(op("redrive").on("group", acme), 1)
	u.want(op("wait", failed), fields{"needs": fix})
	u.want(op("counts").on("group", other), fields{"failed": 1, "total": 1})
	must[any](u, op("submit_all", "task", []any{1, 2, 3}).with(fields{"group": other, "delay": day}))
	u.want(op("cancel").on("select", "").with(fields{"group": other, "status": "waiting"}), 3)
	u.want(op("counts").on("group", other), fields{"waiting": 0, "cancelled": 3})
}

func conformOrder(u sdkUser) {
	var ids []string
	for range 5 {
		ids = append(ids, u.submit(fields{"record": u.own("order")}, fields{"key": u.own("key")}))
	}
	var revisions []int
	for _, id := range slices.Backward(ids) {
		revisions = append(revisions, -must[int](u, op("wait", id)))
	}
	if !slices.IsSorted(revisions) {
		u.t.Errorf("the calls have written the revisions %v, from the last to the first", revisions)
	}
}

func conformMessages(u sdkUser) {
	send := op("send", fields{"to": "ann"}).on("queue", "mail").with(fields{"group": u.own("mail"), "priority": "low", "delay": 60, "dedup": u.own("mail")})
	if first, second := must[string](u, send), must[string](u, send); first == "" || second != first {
		u.t.Errorf("a message and its duplicate have the IDs %q and %q", first, second)
	}
	u.fails(op("send", 1).on("queue", "absent"), "NotFound")
	u.fails(op("send", 1).on("queue", "mail").with(fields{"priority": "urgent"}), "InvalidRequest")
	if u.is("/go/") { // the others' send has no such options
		u.fails(op("send", 1).on("queue", "mail").with(fields{"unique": "k"}), "InvalidRequest")
		u.fails(op("send", 1).on("queue", "mail").with(fields{"after": "g"}), "InvalidRequest")
	}
}

func conformTables(u sdkUser) {
	notes := func(name string, args ...any) step { return op(name, args...).on("table", "notes") }
	key := u.own("a//b/../Zoë?x=1&y#+%")
	if u.is("/go/") { // its keys are paths, so it refuses empty and dot segments
		key = u.own("a/Zoë?x=1&y#+%")
	}
	u.want(notes("get", key), nil)
	revision := must[int](u, notes("put", key, []any{1}).with(fields{"revision": 0}))
	u.want(notes("get", key), fields{"text": "[1]", "revision": revision})
	u.fails(notes("put", key, 2).with(fields{"revision": 0}), "Conflict")
	u.fails(notes("delete", key).with(fields{"revision": revision + 1}), "Conflict")
	must[int](u, notes("put", key, 3).with(fields{"revision": revision}))
	if items := must[[]fields](u, notes("list", u.own(""))); len(items) != 1 || items[0]["key"] != key || items[0]["text"] != "3" {
		u.t.Errorf("the list is %v", items)
	}
	must[any](u, notes("delete", key))
	u.want(notes("get", key), nil)
	u.fails(notes("put", key, strings.Repeat("x", 65<<10)), "TooLarge")
	u.fails(notes("put", strings.Repeat("k", 1025), 1), "InvalidRequest")
	u.fails(op("put", key, 1).on("table", "absent"), "NotFound")
}

func conformBuckets(u sdkUser) {
	files := func(name string, args ...any) step { return op(name, args...).on("bucket", "files") }
	key := u.own("a//b/../Zoë?.txt")
	revision := must[int](u, files("put", key, "0123456789").with(fields{"content_type": "text/csv", "attributes": fields{"owner": "Zoë"}}))
	if !u.is("/go/") { // its buckets have only whole objects
		u.want(files("get", key), fields{"text": "0123456789", "revision": revision, "type": "text/csv", "attributes": fields{"owner": "Zoë"}})
		u.want(files("get", key).with(fields{"offset": 2, "length": 3}), fields{"text": "234"})
		u.fails(files("put", key, "x").with(fields{"revision": 0}), "Conflict")
	}
	var large strings.Builder
	for large.Len() < 5<<20+1000 { // two parts
		fmt.Fprint(&large, large.Len(), ",")
	}
	must[int](u, files("put", key, large.String()).with(fields{"revision": revision}))
	u.want(files("get", key), fields{"text": large.String()})
	if objects := must[[]fields](u, files("list", u.own(""))); len(objects) != 1 || objects[0]["key"] != key {
		u.t.Errorf("the list is %v", objects)
	}
	must[any](u, files("delete", key))
	u.want(files("get", key), nil)
}
