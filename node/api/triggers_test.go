package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	ordersPath = "/v1/apps/default/sources/queue/orders"
	packPath   = "/v1/apps/default/triggers/pack"
)

func TestSourcesAreMadeChangedAndDeleted(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	made := into[wire.Source](t, do(s, "PUT", ordersPath, n.deployer, `{"ordered":true}`), http.StatusOK)
	if !made.Ordered || made.VisibilityTimeoutMS != 30000 || made.Revision == 0 {
		t.Errorf("made %+v", made)
	}
	w := do(s, "GET", ordersPath, n.reader, "")
	if got := into[wire.Source](t, w, http.StatusOK); got.Revision != made.Revision || got.Name != "orders" {
		t.Errorf("got %+v", got)
	}
	tag := w.Header().Get("ETag")
	into[wire.Source](t, do(s, "PUT", ordersPath, n.deployer, `{}`, "If-Match", tag), http.StatusOK)
	refused(t, do(s, "PUT", ordersPath, n.deployer, `{}`, "If-Match", tag), http.StatusPreconditionFailed, wire.CodePrecondition)
	refused(t, do(s, "PUT", ordersPath, n.deployer, `{"retention_ms":1000}`), http.StatusBadRequest, wire.CodeBadRequest)
	refused(t, do(s, "PUT", ordersPath, n.reader, `{}`), http.StatusForbidden, wire.CodeDenied)
	refused(t, do(s, "GET", "/v1/apps/default/sources/topic/orders", n.reader, ""), http.StatusNotFound, wire.CodeNotFound)

	do(s, "PUT", "/v1/apps/billing/sources/topic/paid", n.admin, `{}`)
	for token, want := range map[string]int{n.reader: 2, n.billing: 1} {
		if got := into[wire.List[wire.Source]](t, do(s, "GET", "/v1/sources", token, ""), http.StatusOK); len(got.Items) != want {
			t.Errorf("sees %d sources, want %d", len(got.Items), want)
		}
	}
	if got := into[wire.List[wire.Source]](t, do(s, "GET", "/v1/sources?kind=topic", n.reader, ""), http.StatusOK); len(got.Items) != 1 {
		t.Errorf("%d topics", len(got.Items))
	}
	if w := do(s, "DELETE", ordersPath, n.deployer, ""); w.Code != http.StatusNoContent {
		t.Errorf("delete: %d %s", w.Code, w.Body)
	}
}

func TestTriggersBindFunctionsToSources(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	refused(t, do(s, "PUT", packPath, n.deployer, `{"function":"echo","queue":"orders"}`), http.StatusNotFound, wire.CodeNotFound)
	do(s, "PUT", ordersPath, n.deployer, `{}`)
	made := into[wire.Trigger](t, do(s, "PUT", packPath, n.deployer,
		`{"function":"echo:1","queue":"orders","batch":10,"pattern":{"detail":{"total":[{"numeric":[">",5]}]}},"on_failure":"topic/lost"}`), http.StatusOK)
	if made.Queue != "orders" || made.Function != "echo:1" || made.MinBackoffMS != 10_000 || made.Format != "auto" ||
		len(made.Warnings) != 1 || !strings.Contains(made.Warnings[0], "there is no topic lost yet") {
		t.Errorf("made %+v", made)
	}
	got := into[wire.Trigger](t, do(s, "GET", packPath, n.reader, ""), http.StatusOK)
	made.Warnings, made.Created, made.Updated = nil, got.Created, got.Updated
	if diff := cmp.Diff(made, got); diff != "" {
		t.Errorf("answered (-) and kept (+) differ:\n%s", diff)
	}
	if source := into[wire.Source](t, do(s, "GET", ordersPath, n.reader, ""), http.StatusOK); len(source.Triggers) != 1 {
		t.Errorf("the source has the triggers %v", source.Triggers)
	}
	off := into[wire.Trigger](t, do(s, "POST", packPath+"/pause", n.deployer, ""), http.StatusOK)
	if !off.Paused || off.Batch != 10 {
		t.Errorf("switched off %+v", off)
	}
	if list := into[wire.List[wire.Trigger]](t, do(s, "GET", "/v1/triggers?function=idem", n.reader, ""), http.StatusOK); len(list.Items) != 0 {
		t.Errorf("another function has the triggers %+v", list.Items)
	}

	// A trigger's dependencies cannot be deleted while it exists.
	refused(t, do(s, "DELETE", ordersPath, n.deployer, ""), http.StatusConflict, wire.CodeConflict)
	refused(t, do(s, "DELETE", echoPath, n.deployer, ""), http.StatusConflict, wire.CodeConflict)
	if w := do(s, "DELETE", echoPath+"?triggers=true", n.deployer, ""); w.Code != http.StatusNoContent {
		t.Errorf("delete: %d %s", w.Code, w.Body)
	}
	refused(t, do(s, "GET", packPath, n.reader, ""), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(s, "DELETE", packPath, n.deployer, ""), http.StatusNotFound, wire.CodeNotFound)
}

func TestMistakesInTriggersAreToldBeforeAnythingChanges(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for body, words := range map[string]string{
		`{"function":"echo"}`:                                                   "no event source",
		`{"function":"echo","queue":"a","topic":"b"}`:                           "only one event source",
		`{"function":"echo","bus":"a","pattern":{"x":1}}`:                       "pattern: ",
		`{"function":"echo","bus":"a","pattern":{"total":[5]}}`:                 "an event has no field",
		`{"function":"echo","async":true,"on_failure":"lost"}`:                  "want function/NAME",
		`{"function":"echo","async":true,"zone":"UTC","batch":3}`:               "zone does not apply to async, only to schedule",
		`{"function":"echo","stream":"a","start":"yesterday"}`:                  "start: ",
		`{"function":"echo","route":"GET /x","attempts":3}`:                     "attempts does not apply",
		`{"function":"echo","route":"x"}`:                                       "route ",
		`{"function":"echo","stream":"a","window_ms":100}`:                      "set batch",
		`{"function":"echo","route":"/x","webhook":"github"}`:                   "secrets",
		`{"function":"echo:beta","async":true}`:                                 "alias",
		`{"function":"echo","route":"/x","cors":["*"],"cors_credentials":true}`: "name the origins",
	} {
		w := do(s, "PUT", packPath, n.deployer, body)
		if w.Code/100 != 4 || !strings.Contains(w.Body.String(), words) {
			t.Errorf("%s: %d %s, want %q", body, w.Code, w.Body, words)
		}
	}
	if len(n.View().Triggers("")) != 0 {
		t.Error("a trigger was made")
	}
}
