package tasks

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/caller"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

type order struct {
	ID    int64
	Due   time.Time
	Notes []string
}

func echo[T any](_ context.Context, in T) (T, error) { return in, nil }

func roundTrip[T any](t *testing.T, in T) (T, error) {
	t.Helper()
	task := New[T, T]("echo")
	task.Handle(echo[T])
	call, err := task.Submit(t.Context(), in)
	if err != nil {
		return *new(T), err
	}
	return call.Wait(t.Context())
}

func TestValuesArriveAsTheyWereSentOrAreRefused(t *testing.T) {
	t.Setenv(eagerVariable, "1")
	sent := order{1<<53 + 1, time.Date(2027, 1, 2, 3, 4, 5, 6, time.UTC), []string{"é"}}
	if got, err := roundTrip(t, sent); err != nil || got.ID != sent.ID || !got.Due.Equal(sent.Due) || !slices.Equal(got.Notes, sent.Notes) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := roundTrip(t, []byte(`"\xff`)); err != nil || string(got) != `"\xff` {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := roundTrip(t, "7"); err != nil || got != "7" {
		t.Errorf("got %q, %v", got, err)
	}
	type hidden struct{ secret int }
	if _, err := roundTrip(t, []hidden{{7}}); err == nil || !strings.Contains(err.Error(), "field secret") {
		t.Errorf("an unexported field gives %v", err)
	}
	if _, err := roundTrip(t, map[string]any{"id": 1<<53 + 1}); err == nil {
		t.Error("an integer was rounded")
	}
}

func TestAnInputThatDoesNotFitNamesItsField(t *testing.T) {
	t.Parallel()
	task := New[order, order]("orders")
	task.Handle(echo[order])
	for payload, want := range map[string]string{`{"Email":"x"}`: "Email", `{"ID":"seven"}`: "ID", `{} {}`: "more text"} {
		_, err := task.handler.Load().Run(covey.NewContext(t.Context(), covey.Invocation{}), []byte(payload))
		if failure, ok := errors.AsType[*covey.Error](err); !ok || failure.Type != "InvalidInput" || !strings.Contains(failure.Message, want) {
			t.Errorf("%s gives %v", payload, err)
		}
	}
}

func TestMiddlewareRunsAroundSubmissionsAndCalls(t *testing.T) {
	t.Setenv(eagerVariable, "1")
	t.Cleanup(func() { submitting.all.Store(nil); running.all.Store(nil) })
	var seen []string
	for _, name := range []string{"outer", "inner"} {
		AroundSubmit(func(ctx context.Context, task string, _ any, next func(context.Context, ...Option) error) error {
			seen = append(seen, name+" submits "+task)
			return next(ctx, WithTrace("trace"), WithGroup("default"))
		})
		AroundRun(func(ctx context.Context, _ string, input any, next func(context.Context) error) error {
			seen = append(seen, name+" runs "+input.(string))
			return next(ctx)
		})
	}
	failure := errors.New("failed")
	task := New[string, int]("count")
	task.Handle(func(ctx context.Context, _ string) (int, error) {
		seen = append(seen, covey.FromContext(ctx).Trace+" "+covey.FromContext(ctx).Group)
		return 0, failure
	})
	if _, err := task.Submit(t.Context(), "x", WithGroup("own")); !errors.Is(err, failure) {
		t.Errorf("the submission gives %v", err)
	}
	if want := []string{"outer submits count", "inner submits count", "outer runs x", "inner runs x", "trace own"}; !slices.Equal(seen, want) {
		t.Errorf("got %q, want %q", seen, want)
	}
}

func TestCallsFromOutsideHaveTheOptionsAndErrorsOfThoseInside(t *testing.T) {
	var header http.Header
	var body []byte
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.Method == http.MethodPost {
			header = r.Header
			body, _ = io.ReadAll(r.Body)
			w.WriteHeader(http.StatusAccepted)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"id": "7", "status": "failed", "error": map[string]string{"errorType": "Declined", "errorMessage": "no"}})
	}))
	defer node.Close()
	client, err := caller.New(caller.Config{Addresses: []string{node.URL}, Token: "token"})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	Connect(client)
	defer Connect(nil)

	call, err := New[string, int]("charge").Submit(t.Context(), "card", WithOrderKey("k"), WithPriority(covey.Low), WithTrace("trace"))
	if err != nil {
		t.Fatal(err)
	}
	got := []string{string(body), header.Get("X-Covey-Order-Key"), header.Get("X-Covey-Priority"), header.Get("Traceparent")}
	if want := []string{`"card"`, "k", "low", "trace"}; !slices.Equal(got, want) {
		t.Errorf("the request has %q, want %q", got, want)
	}
	_, err = call.Wait(t.Context())
	if failure, ok := errors.AsType[*covey.Error](err); !ok || failure.Type != "Declined" || !errors.Is(err, covey.ErrFailed) {
		t.Errorf("waiting gives %v", err)
	}
}
