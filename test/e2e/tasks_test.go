package e2e

import (
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/testenv"
)

const pythonTasks = `import time, covey
t = covey.table("t")
def edit(event, context):
    return [covey.submit("save", v, key="doc") for v in (1, 2, 3)]
def save(version, context):
    time.sleep((3 - version) / 2)
    t.put("doc", version)
def page(n, context):
    t.put("page", n)
    if n < 19: covey.queue("pages").send(n + 1, delay=1)
def throttled(event, context):
    refusals = len(list(t.list("refusal/")))
    if refusals < 14:
        t.put(f"refusal/{refusals}", 1)
        raise covey.Error("Throttled", "429", retry_after=0.1)
`

// The chain and the throttled call take some 20 s, because each of their steps lasts a second.
func TestIntegrationPythonTasksKeepOrderAndGoOn(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3")
	t.Parallel()
	c := newCluster(t, 1)
	dir := folder(t, "main.py", pythonTasks, "covey.yaml", `app: default
defaults: {runtime: python}
sources: {table/t: {}}
functions:
  edit: {handler: main.edit}
  save: {handler: main.save}
  page: {handler: main.page, triggers: {pages: {queue: pages}}}
  throttled: {handler: main.throttled}
`)
	operator{t, c.nodes[0].dir}.do("deploy %s --yes", dir)
	ctx, cl := t.Context(), c.caller()
	items := caller.NewTable[int](cl, "t")
	_, err := caller.NewQueue[int](cl, "pages").Send(ctx, 1)
	check(t, err)
	throttled := caller.NewFunction[any, any](cl, "throttled")
	call, err := throttled.Submit(ctx, nil)
	check(t, err)

	ids, err := caller.NewFunction[any, []string](cl, "edit").Invoke(ctx, nil)
	check(t, err)
	for _, id := range ids {
		_, err := caller.NewFunction[int, any](cl, "save").Wait(ctx, id)
		check(t, err)
	}
	if doc, err := items.Get(ctx, "doc"); err != nil || doc.Value != 3 {
		t.Errorf("version %d was written last: %v", doc.Value, err)
	}
	_, err = throttled.Wait(ctx, call.ID)
	check(t, err)
	if s, err := throttled.Status(ctx, call.ID); err != nil || s.Attempts != 1 {
		t.Errorf("after 14 requested delays, the call is %+v, %v", s, err)
	}
	testenv.Within(t, executionTime, "the chain is longer than a loop may be", func() error {
		last, err := items.Get(ctx, "page")
		if err == nil && last.Value < 19 {
			err = fmt.Errorf("it is at page %d", last.Value)
		}
		return err
	})
}

func TestIntegrationResumeRepeatsOnlyTheFailedPages(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flags := map[string]string{"python": sdkFlags(t, "python"), "nodejs": sdkFlags(t, "nodejs")}
	witness := &durabletest.Witness{}
	server := httptest.NewServer(witness)
	t.Cleanup(server.Close)
	c := sdkCluster{newCluster(t, 1), witness}
	o, l := operator{t, c.nodes[0].dir}, c.lambda(t)
	o.do("app limits default --private-network %s", server.Listener.Addr())
	o.do("table create t")
	page := `import json, os, urllib.request, covey
def handler(page, context):
    note = {"execution": page["name"], "step": str(page["n"])}
    urllib.request.urlopen(os.environ["WITNESS"], json.dumps(note).encode()).close()
    if page["n"] == 3 and not covey.table("t").get(page["name"]):
        covey.table("t").put(page["name"], 1)
        raise ConnectionError("the service is down")
    return page["n"]
`
	for name, manifest := range map[string]string{"page": "", "retried": "triggers: {calls: {async: true, minBackoff: 1s}}"} {
		o.do("deploy %s %s --set network=%s --env %s=%s", name, folder(t, "main.py", page, "covey.yaml", "runtime: python\n"+manifest),
			server.Listener.Addr(), durabletest.WitnessVariable, server.URL)
	}
	for _, language := range durableLanguages {
		dir := folder(t, "covey.yaml", "handler: pages.handler")
		shell(t, `cp testdata/durable/$1/pages.* "$2"`, language, dir)
		o.do("deploy %s %s %s --no-check", language, dir, flags[language])
		for _, tc := range []struct{ callee, nesting string }{{"page", "NESTED"}, {"page", "FLAT"}, {"retried", "NESTED"}} {
			name := language + "-" + tc.callee + "-" + tc.nesting
			arn := l.start(language, name, map[string]any{"name": name, "callee": tc.callee, "nesting": tc.nesting})
			if tc.callee == "page" {
				l.awaitStatus(arn, "FAILED", "")
				o.do("execution resume %s %s", language, name)
			}
			l.awaitStatus(arn, "SUCCEEDED", "8")
			for n := range 8 {
				if runs := len(witness.Runs(name, fmt.Sprint(n))); runs != 1 && n != 3 || runs != 2 && n == 3 {
					t.Errorf("page %d of %s ran %d times", n, name, runs)
				}
			}
		}
	}
}
