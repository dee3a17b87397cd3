package proxy

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// post sends a body of unknown length through the proxy to an app that echoes it.
func post(t *testing.T, http2 bool, timeout time.Duration, body io.Reader) (status int, text string) {
	t.Helper()
	echo := func(_ context.Context, call *plugins.Call) (*plugins.Result, error) {
		body, err := io.ReadAll(call.Upload)
		result := &plugins.Result{Body: body}
		result.Status = http.StatusOK
		return result, err
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := Exchange{
			Request: NewRequest(r, "/"), Call: new(plugins.Call), Invoke: echo, Bodies: &rest.Bodies{Timeout: timeout},
			Describe: func(http.Header, *plugins.Result) {}, CheckSize: func(int) error { return nil },
		}
		if _, err := x.Serve(w); err != nil {
			w.WriteHeader(rest.FailureOf(err).Status)
		}
	}))
	server.EnableHTTP2 = http2
	server.StartTLS()
	defer server.Close()
	resp, err := server.Client().Post(server.URL, "", body)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(got)
}

func TestUploadsArriveUnlessTheyStall(t *testing.T) {
	t.Parallel()
	for _, http2 := range []bool{false, true} {
		body := strings.Repeat("abc", 100_000)
		if status, got := post(t, http2, testenv.Timeout, io.MultiReader(strings.NewReader(body))); got != body {
			t.Errorf("HTTP/2 %v: status %d with %d of %d bytes", http2, status, len(got), len(body))
		}
		stalled, _ := io.Pipe()
		if status, _ := post(t, http2, 10*time.Millisecond, stalled); status != http.StatusRequestTimeout {
			t.Errorf("HTTP/2 %v: a stalled upload got status %d, want 408", http2, status)
		}
		_ = stalled.Close()
	}
}

func TestOpenStreamsPayForDescriptorsAndHeaders(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ descriptors, fields, least, most int }{{40, 1, 7, 9}, {1e6, 10_000, 1, 10}, {1e6, 1, 100, 100}} {
		b, admitted := budget.New(64<<20), 0
		b.LimitDescriptors(c.descriptors)
		stream := func(context.Context, *plugins.Call) (*plugins.Result, error) {
			result := &plugins.Result{Stream: http.NoBody}
			result.Status, result.Attributes = http.StatusOK, slices.Repeat(plugins.Attributes{{Name: "A"}}, c.fields)
			return result, nil
		}
		for ; admitted < 100; admitted++ {
			ctx, _ := b.Hold(t.Context(), budget.Share{Kind: budget.Public}) // never released, as if the stream stayed open
			x := Exchange{
				Request: NewRequest(httptest.NewRequestWithContext(ctx, "GET", "/", nil), "/"), Call: new(plugins.Call), Invoke: stream,
				Bodies: new(rest.Bodies), Describe: func(http.Header, *plugins.Result) {}, CheckSize: func(int) error { return nil },
			}
			if _, err := x.Serve(httptest.NewRecorder()); err != nil {
				break
			}
		}
		if admitted < c.least || admitted > c.most {
			t.Errorf("%+v: admitted %d streams", c, admitted)
		}
	}
}

func TestAProxiedCallKeepsItsTrigger(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest("GET", "/", nil)
	r.Header.Set("X-Covey-Trigger", "admin")
	x := Exchange{Request: NewRequest(r, "/"), Call: new(plugins.Call)}
	x.Call.Assert(asserted.Trigger, "page")
	x.prepare(nil)
	if got := x.Call.Attributes; got.Get(asserted.Trigger) != "page" || got.Get(asserted.HeaderPrefix+"X-Covey-Trigger") != "" {
		t.Errorf("got %v", got)
	}
}
