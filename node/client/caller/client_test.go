package caller

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// node answers requests without a network.
type node func(http.ResponseWriter, *http.Request)

func (n node) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	n(w, r)
	return w.Result(), nil
}

func functionOn(t *testing.T, n node) *Function[int, int] {
	api, err := client.New(client.Config{Addresses: []string{"a"}, Transport: n})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	return NewFunction[int, int](&Client{api, new(merger), "default"}, "f")
}

func TestWaitReturnsAnErrorStatusAsInvokeDoes(t *testing.T) {
	f := functionOn(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"status": "failed", "http_status": 404, "reason": "the response was 404 Not Found"}`)
	})
	_, err := f.Wait(t.Context(), "id")
	if failure, ok := errors.AsType[*Error](err); !ok || failure.Type != "HTTP404" || !errors.Is(err, ErrFailed) {
		t.Errorf("got %v", err)
	}
}

func TestOwnDeadlineIsNotTheFunctionsTimeout(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see testenv.FakeTime
	synctest.Test(t, func(t *testing.T) {
		const functionTimeout = time.Second
		f := functionOn(t, func(w http.ResponseWriter, r *http.Request) {
			left, _ := time.ParseDuration(r.Header.Get(wire.HeaderTimeout) + "ms")
			time.Sleep(min(left, functionTimeout))
			w.Header().Set(wire.HeaderError, string(wire.CodeTimeout))
			w.WriteHeader(http.StatusGatewayTimeout)
			_ = json.NewEncoder(w).Encode(wire.Problem{Code: wire.CodeTimeout, Resend: wire.ResendNo})
		})
		for _, patience := range []time.Duration{functionTimeout / 3, 2 * functionTimeout} {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_, err := f.Invoke(ctx, 1)
			cancel()
			gaveUp := patience < functionTimeout
			if errors.Is(err, ErrTimeout) == gaveUp || errors.Is(err, ErrUnknownOutcome) != gaveUp || errors.Is(err, context.DeadlineExceeded) != gaveUp {
				t.Errorf("with a deadline of %v: %v", patience, err)
			}
		}
	})
}

func TestNewRefusesATokenWithALineBreak(t *testing.T) {
	_, err := New(Config{Addresses: []string{"a"}, Token: "secret\n"})
	if err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}

func TestWaitDoesNotTakeTheStartOfAnExecutionForItsOutput(t *testing.T) {
	f := functionOn(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/result") {
			_, _ = io.WriteString(w, `{"execution": "order-17"}`)
			return
		}
		_, _ = io.WriteString(w, `{"status": "succeeded", "started_execution": true}`)
	})
	_, err := (&Function[int, struct{ Number int }]{f.name, f.backend}).Wait(t.Context(), "id")
	if err == nil || !strings.Contains(err.Error(), "order-17") {
		t.Errorf("got %v", err)
	}
}

func TestWaitHoldsOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end, requests := time.Now().Add(50*time.Second), 0
		f := functionOn(t, func(w http.ResponseWriter, r *http.Request) {
			requests++
			wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
			<-time.After(min(wait, time.Until(end)))
			_ = json.NewEncoder(w).Encode(wire.Invocation{Status: map[bool]string{true: "running", false: "cancelled"}[time.Now().Before(end)]})
		})
		if _, err := f.Wait(t.Context(), "id"); !errors.Is(err, ErrCancelled) || requests > 8 || !time.Now().Equal(end) {
			t.Errorf("%v after %d requests, %v after the end", err, requests, time.Since(end))
		}
	})
}
