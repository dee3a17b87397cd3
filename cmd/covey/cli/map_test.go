package cli

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cmd/covey/maprun"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// fakeMapping serves the functions batch/echo and batch/other for testdata/map.txtar. On version 7 they fail
// for an input that has "fail", and on version 8 they do not. The qualifier "$LATEST" moves them to that.
func fakeMapping(mux *http.ServeMux) {
	var calls sync.Map // of wire.FoundInvocation, by ID
	var fixed atomic.Bool
	for _, name := range []string{"echo", "other"} {
		mux.HandleFunc("GET /v1/apps/batch/functions/"+name+"/resolution", func(w http.ResponseWriter, r *http.Request) {
			qualifier := r.URL.Query().Get("qualifier")
			fixed.CompareAndSwap(false, qualifier == "$LATEST")
			v := wire.ResolvedVersion{Number: 7}
			if fixed.Load() && qualifier != "7" {
				v.Number = 8
			}
			writeJSON(w, 200, v)
		})
	}
	mux.HandleFunc("POST /v1/apps/batch/functions/echo/submissions", func(w http.ResponseWriter, r *http.Request) {
		var in wire.Submissions
		_ = json.NewDecoder(r.Body).Decode(&in)
		version, _ := strconv.ParseUint(in.Qualifier, 10, 64)
		for _, one := range in.Calls {
			call := wire.FoundInvocation{Response: one.Body, Invocation: wire.Invocation{
				ID: one.ID, App: "batch", Function: "echo", Status: wire.InvocationSucceeded, Bytes: int64(len(one.Body)), Node: "n1", Attempts: 1, Version: version,
			}}
			if one.ContentType == "text/plain" {
				call.ContentType = one.ContentType
			}
			if bytes.Contains(one.Body, []byte("fail")) && version == 7 {
				call.Status, call.Reason = wire.InvocationFailed, "no luck"
			}
			calls.Store(call.ID, call)
		}
		writeJSON(w, 200, wire.Submitted{})
	})
	mux.HandleFunc("PUT /v1/apps/batch/groups/{group}/map", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /v1/apps/batch/invocations/lookup", func(w http.ResponseWriter, r *http.Request) {
		var in wire.InvocationLookup
		_ = json.NewDecoder(r.Body).Decode(&in)
		out := wire.FoundInvocations{Answered: len(in.IDs), Backlog: &wire.CallBacklog{QuotaBytes: 1 << 30}}
		for _, id := range in.IDs {
			if call, ok := calls.Load(id); ok {
				out.Found = append(out.Found, call.(wire.FoundInvocation))
			}
		}
		writeJSON(w, 200, out)
	})
	mux.HandleFunc("GET /v1/apps/batch/functions/echo/logs", func(w http.ResponseWriter, _ *http.Request) {
		for _, line := range []wire.LogLine{{Version: 6, Text: "an old mistake"}, {Version: 7, Text: "a new mistake"}} {
			_ = json.NewEncoder(w).Encode(line)
		}
	})
	mux.HandleFunc("POST /v1/apps/batch/invocations/release", func(w http.ResponseWriter, r *http.Request) {
		var in wire.InvocationRelease
		_ = json.NewDecoder(r.Body).Decode(&in)
		for _, id := range in.IDs {
			calls.Delete(id)
		}
		w.WriteHeader(http.StatusNoContent)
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

func TestMediaTypeSelectsTheFieldOfAResponse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ contentType, body, want string }{
		{"application/json", "12", `"result":12`},
		{"application/json", "{", `"text":"{"`},
		{"text/plain; charset=utf-8", "12", `"text":"12"`},
		{"application/octet-stream", "12", `"base64":"MTI="`},
		{"application/octet-stream", "", `"text":""`},
		{"", "12", `"result":12`},
		{"", "twelve", `"text":"twelve"`},
		{"", "\xff", `"base64":"/w=="`},
	} {
		line := mapLine{Outcome: maprun.Outcome{ContentType: c.contentType}}
		line.setResponse([]byte(c.body))
		if got, err := json.Marshal(line); err != nil || !strings.Contains(string(got), c.want) {
			t.Errorf("%q of the type %q gives %s, %v; want %s", c.body, c.contentType, got, err, c.want)
		}
	}
}

func TestProgressCannotControlTheTerminal(t *testing.T) {
	t.Parallel()
	var screen strings.Builder
	var m meter
	m.to.Terminal = &screen
	m.update("%s", progressLine(client.MapProgress{WaitsFor: "\x1b]52;c;eA==\a"}, 0, time.Second))
	if got := screen.String(); strings.Contains(got, "\x1b]") || !strings.Contains(got, "waiting for") {
		t.Errorf("got %q", got)
	}
}
