package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
)

// addRuntimes lets the node run Lambda packages and Node.js.
func (n *fakeNode) addRuntimes() {
	n.must(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
		Id: testNode, Name: "one", ApiAddress: "127.0.0.1:1", PeerAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
		Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"go", "lambda", "nodejs"},
	}}}})
}

func TestRequestThatDoesLessThanItSeemsWarns(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	n.addRuntimes()
	for _, c := range []struct{ method, path, body, want string }{
		{"PUT", "/v1/apps/defualt/limits", `{"max_concurrency":5}`, "is new"},
		{"PUT", "/v1/apps/default/limits", `{"max_concurrency":5}`, ""},
		{"PUT", packPath, `{"function":"echo","topic":"sales","start":"2001-01-01T00:00:00Z"}`, "may be gone"},
		{"POST", packPath + "/replay", `{"from":"2001-01-01T00:00:00Z"}`, "may be gone"},
		{"POST", packPath + "/replay", `{"from":"all"}`, ""},
		{"PUT", echoPath, `{"runtime":"nodejs","env":{"NODE_OPTIONS":"--expose-gc"},` + artifact() + `}`, "NODE_OPTIONS has no effect"},
		{"PATCH", echoPath, `{"settings":{"runtime":"lambda","env":{"PUBLIC_API":"a"}}}`, "keep the old value"},
		{"PUT", echoPath + "/aliases/prod", `{"version":3}`, "not in the alias"},
	} {
		w := do(s, c.method, c.path, n.admin, c.body)
		got := w.Header().Get(wire.HeaderWarning) + w.Body.String()
		if w.Code >= http.StatusMultipleChoices || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %d %s", c, w.Code, got)
		}
	}
}

func TestDeletingAFunctionNamesTheCallsThatItLeaves(t *testing.T) {
	t.Parallel()
	for queue, want := range map[string]bool{"async/default/echo": true, "async/default/echo2": false} {
		s, n, plane := newEventServer(t)
		if _, err := plane.Append(t.Context(), &eventspb.Append{Queue: queue, Message: events.Encode(&eventspb.Message{Id: "r"})}); err != nil {
			t.Fatal(err)
		}
		w := do(s, "DELETE", echoPath, n.admin, "")
		if got := w.Header().Get(wire.HeaderWarning); w.Code != http.StatusNoContent || strings.Contains(got, "calls behind (1)") != want {
			t.Errorf("with a call in %s: got %d, %q", queue, w.Code, got)
		}
	}
}

func TestSplitNeedsVersionsThatReadTheSameEvents(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	n.addRuntimes()
	const live, split = echoPath + "/aliases/live", `{"version":1,"other":2,"other_weight":0.1}`
	putTrigger := func(format string) *httptest.ResponseRecorder {
		return do(s, "PUT", packPath, n.admin, `{"function":"echo","queue":"orders","format":"`+format+`"}`)
	}
	into[wire.Version](t, do(s, "PUT", echoPath, n.admin, `{"runtime":"lambda",`+artifact()+`}`), http.StatusCreated)
	into[wire.Trigger](t, putTrigger("auto"), http.StatusOK)
	refused(t, do(s, "PUT", live, n.admin, split), http.StatusConflict, wire.CodeConflict)
	into[wire.Alias](t, do(s, "PUT", echoPath+"/aliases/other", n.admin, split), http.StatusOK)
	into[wire.Trigger](t, putTrigger("lambda"), http.StatusOK)
	into[wire.Alias](t, do(s, "PUT", live, n.admin, split), http.StatusOK)
	refused(t, putTrigger("auto"), http.StatusBadRequest, wire.CodeBadRequest)
}
