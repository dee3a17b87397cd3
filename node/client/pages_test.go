package client_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestPagesGoOnAfterAnEmptyPageAndRefuseALoop(t *testing.T) {
	t.Parallel()
	next := map[string]string{"": "a", "a": "b", "b": "b"}
	var errs []error
	for _, err := range client.Pages(client.All, func(cursor string, _ int) (*wire.Executions, error) {
		return &wire.Executions{Next: next[cursor]}, nil
	}) {
		errs = append(errs, err)
	}
	if len(errs) != 3 || errs[0] != nil || errs[1] != nil || errs[2] == nil {
		t.Errorf("got %v", errs)
	}
}

func TestATimelineOfThreePagesIsInOrder(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page, _ := strconv.Atoi(r.FormValue("marker"))
		_ = json.NewEncoder(w).Encode(wire.ExecutionDetail{
			Execution: wire.Execution{Name: fmt.Sprint("page ", page)},
			Timeline:  []wire.TimelineEntry{{Note: r.FormValue("max"), Depth: page}}, Earlier: strconv.Itoa(page + 1),
		})
	}))
	defer server.Close()
	x, err := connect(t, func(*client.Config) {}, server.URL).Execution(t.Context(), "shop", "x", wire.ExecutionQuery{Function: "f", Limit: 2500})
	if err != nil {
		t.Fatal(err)
	}
	got := x.Name + " to " + x.Earlier
	for _, e := range x.Timeline {
		got += fmt.Sprintf(", %d:%s", e.Depth, e.Note)
	}
	if want := "page 0 to 3, 2:500, 1:1000, 0:1000"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
