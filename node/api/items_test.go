package api

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestItemsAreWrittenReadAndWatched(t *testing.T) {
	t.Parallel()
	_, n, plane := newEventServer(t)
	s := newServer(t, n, func(c *Config) {
		c.Events, c.Tables = plane, table.New(plane)
	})
	into[wire.Source](t, do(s, "PUT", "/v1/apps/default/sources/table/users", n.deployer, `{}`), http.StatusOK)
	const items = "/v1/apps/default/tables/users/items"
	first := into[wire.Revision](t, do(s, "PUT", items+"/team/ann", n.invoker, "7", "If-None-Match", "*"), http.StatusOK).Revision
	for _, tc := range []struct {
		method, path, token, body string
		header                    []string
		status                    int
	}{
		{"PUT", "/team/ann", n.invoker, "8", []string{"If-None-Match", "*"}, 412},
		{"PUT", "/team/ann", n.invoker, "8", []string{"If-Match", rest.RevisionTag(first + 9)}, 412},
		{"PUT", "/team/ann", n.invoker, "8", []string{"If-None-Match", `"x"`}, 400},
		{"PUT", "/team/ann?ttl=soon", n.invoker, "8", nil, 400},
		{"PUT", "/team/ann", n.invoker, strings.Repeat("x", table.MaxValue+1), nil, 413},
		{"PUT", "/" + strings.Repeat("x", table.MaxKey+1), n.invoker, "8", nil, 400},
		{"PUT", "/team/ann", n.reader, "8", nil, 403},
		{"GET", "/team/ann", n.invoker, "", nil, 403},
		{"GET", "/nobody", n.reader, "", nil, 404},
		{"PUT", "/team/ann", n.invoker, "8", []string{"If-Match", rest.RevisionTag(first)}, 200},
		{"PUT", "/bob", n.invoker, "\xff", nil, 200},
	} {
		if w := do(s, tc.method, items+tc.path, tc.token, tc.body, tc.header...); w.Code != tc.status {
			t.Errorf("%s %.40s %v: %d %s, want %d", tc.method, tc.path, tc.header, w.Code, w.Body, tc.status)
		}
	}
	if w := do(s, "GET", items+"/team/ann", n.reader, ""); w.Body.String() != "8" || w.Header().Get("ETag") == "" {
		t.Errorf("got %q, %v", w.Body, w.Header())
	}
	page := into[wire.Items](t, do(s, "GET", items+"?max=1", n.reader, ""), http.StatusOK)
	if len(page.Items) != 1 || !page.More || page.Items[0].Key != "bob" || string(page.Items[0].Value()) != "\xff" {
		t.Errorf("the first page is %+v", page)
	}
	if w := do(s, "DELETE", items+"/team/ann", n.invoker, ""); w.Code != http.StatusNoContent {
		t.Errorf("delete: %d", w.Code)
	}
	records := into[wire.StreamRecords](t, do(s, "GET", "/v1/apps/default/sources/table/users/events", n.reader, ""), http.StatusOK)
	if len(records.Items) != 4 {
		t.Fatalf("%d changes", len(records.Items))
	}
	var second, last wire.ItemChange
	for i, into := range map[int]*wire.ItemChange{1: &second, 3: &last} {
		if err := json.Unmarshal(records.Items[i].Content(), into); err != nil {
			t.Fatal(err)
		}
	}
	if second.Old.Text != "7" || second.New.Text != "8" || second.Key != "team/ann" {
		t.Errorf("the second change is %+v", second)
	}
	if last.Change != "removed" || last.New != nil || last.Old.Text != "8" {
		t.Errorf("the last change is %+v", last)
	}
}

// The requests differ only in the service that they are signed for.
func TestSignedRequestsReachTheirService(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n, func(c *Config) {
		c.Services = map[string]http.Handler{"s3": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusTeapot)
		})}
	})
	signed := func(service string) string {
		return "AWS4-HMAC-SHA256 Credential=K/20261218/us-east-1/" + service + "/aws4_request, SignedHeaders=host, Signature=00"
	}
	for _, tc := range []struct {
		path, authorization string
		served              bool
	}{
		{"/v1/functions", signed("s3"), true},
		{"/a//b/../c", signed("s3"), true},
		{"/photos/cat?X-Amz-Credential=K%2F20261218%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Signature=0", "", true},
		{"/s3/default/photos/a//b", "Bearer " + n.admin, true},
		{"/v1/functions", signed("lambda"), false},
		{"/v1/functions", signed("dynamodb"), false},
		{"/v1/functions", "Bearer " + n.admin, false},
		{"/s3", "Bearer " + n.admin, false},
	} {
		var header []string
		if tc.authorization != "" {
			header = []string{"Authorization", tc.authorization}
		}
		if w := do(s, "GET", tc.path, "", "", header...); (w.Code == http.StatusTeapot) != tc.served {
			t.Errorf("%s with %.90q: %d", tc.path, tc.authorization, w.Code)
		}
	}
}
