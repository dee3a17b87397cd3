package host

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// hostOf returns a host whose worker passes each request for the anonymous /api/f to handle, and then answers it.
func hostOf(t *testing.T, setup *runtimesdk.Setup, handle func(*httpData)) *host {
	ours, theirs := net.Pipe()
	t.Cleanup(func() { _ = theirs.Close() })
	w := &worker{conn: ours, writing: make(chan struct{}, 1), waiting: map[uint64]chan *reply{}}
	go w.read()
	go func() {
		for lines := json.NewDecoder(theirs); ; {
			var in request
			if lines.Decode(&in) != nil {
				return
			}
			go func() {
				handle(in.Inputs[0].Data.HTTP)
				fmt.Fprintf(theirs, "{\"id\": %d}\n", in.ID)
			}()
		}
	}()
	app := appOf(t, nil, `f {"type": "httpTrigger", "authLevel": "anonymous"}`)
	return &host{setup: setup, worker: w, routes: routesOf(app), log: slog.New(slog.DiscardHandler)}
}

func TestAClientCannotSendWhatAzureVouchesFor(t *testing.T) {
	t.Parallel()
	var got string
	h := hostOf(t, new(runtimesdk.Setup), func(d *httpData) { got = fmt.Sprint(d.Headers) })
	r := httptest.NewRequest(http.MethodGet, "/api/f", nil)
	for _, name := range []string{"X-ARR-ClientCert", "x_arr_clientcert", "X-MS-Client-Principal-Id", "X-MS-Token-AAD-Id-Token", "X-Own", authorizerHeader} {
		r.Header.Set(name, "1")
	}
	h.serve(t.Context(), httptest.NewRecorder(), r)
	if want := "map[host:example.com x-covey-authorizer:1 x-own:1]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestABodyThatWouldExhaustTheInstanceIsRefused(t *testing.T) {
	t.Parallel()
	h := hostOf(t, &runtimesdk.Setup{Memory: 32 << 20}, func(*httpData) {})
	for size, want := range map[int]int{1 << 20: http.StatusNoContent, 1<<20 + 1: http.StatusRequestEntityTooLarge} {
		w := httptest.NewRecorder()
		h.serve(t.Context(), w, httptest.NewRequest(http.MethodPost, "/api/f", bytes.NewReader(make([]byte, size))))
		if w.Code != want {
			t.Errorf("%d bytes: got %d, want %d", size, w.Code, want)
		}
	}
}
