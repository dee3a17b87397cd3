package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// fakeMapping serves the function batch/echo for testdata/map.txtar. It fails for the input "fail", with the quotes.
func fakeMapping(mux *http.ServeMux) {
	var calls sync.Map // of wire.FoundInvocation, by ID
	mux.HandleFunc("GET /v1/apps/batch/functions/echo/resolution", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, 200, wire.ResolvedVersion{Number: 7})
	})
	mux.HandleFunc("POST /v1/apps/batch/functions/echo/invocations", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		call := wire.FoundInvocation{Response: body, Invocation: wire.Invocation{
			ID: r.Header.Get(wire.HeaderRequestID), Status: wire.InvocationSucceeded, Bytes: int64(len(body)), Node: "n1", Attempts: 1, Version: 7,
		}}
		if string(body) == `"fail"` {
			call.Status, call.Reason = wire.InvocationFailed, "no luck"
		}
		calls.Store(call.ID, call)
		writeJSON(w, http.StatusAccepted, wire.Accepted{ID: call.ID})
	})
	mux.HandleFunc("POST /v1/apps/batch/invocations/lookup", func(w http.ResponseWriter, r *http.Request) {
		var in wire.InvocationLookup
		_ = json.NewDecoder(r.Body).Decode(&in)
		out := wire.FoundInvocations{Answered: len(in.IDs)}
		for _, id := range in.IDs {
			if call, ok := calls.Load(id); ok {
				out.Found = append(out.Found, call.(wire.FoundInvocation))
			}
		}
		writeJSON(w, 200, out)
	})
}

func TestProgressLineShowsRateFailuresAndTimeLeft(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		progress client.MapProgress
		total    int
		want     string
	}{
		{client.MapProgress{}, 0, "0 done"},
		{client.MapProgress{Succeeded: 5}, 0, "5 done  30.0/min"},
		{client.MapProgress{Succeeded: 248, Failed: 2}, 1000, "[#####---------------] 250/1000  2 failed  25/s  31s left"},
		{client.MapProgress{Succeeded: 500, Earlier: 450}, 1000, "[##########----------] 500/1000  5.0/s  1m41s left"},
		{client.MapProgress{Succeeded: 5, Outage: io.EOF}, 4, "[####################] 5/4  waiting for the cluster"},
		{client.MapProgress{Succeeded: 5, WaitsFor: "a node with pool=rented"}, 0, "5 done  waiting for a node with pool=rented"},
	} {
		if got := progressLine(c.progress, c.total, 10*time.Second); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
