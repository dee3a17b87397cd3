package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// fakeQueue is the asynchronous API of a cluster. An input's text decides what becomes of its call:
// "fail", "refuse", "purge", "wait" and "run" do that, and any other is echoed. A large one needs a fetch.
type fakeQueue struct {
	http.ServeMux

	mu        sync.Mutex
	calls     map[string]*wire.FoundInvocation
	submitted []string // the inputs, without duplicates
	released  bool     // calls no longer wait or run
	outages   int      // requests that are yet to be refused
	peak      int      // the most calls that the client had not seen finished
	open      map[string]bool
	version   uint64 // runs every call
}

func newFakeQueue() *fakeQueue {
	q := &fakeQueue{calls: map[string]*wire.FoundInvocation{}, open: map[string]bool{}, version: 1}
	q.HandleFunc("GET /v1/apps/default/functions/f/resolution", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(wire.ResolvedVersion{Number: q.version})
	})
	q.HandleFunc("POST /v1/apps/default/functions/f/invocations", q.accept)
	q.HandleFunc("POST /v1/apps/default/invocations/lookup", q.lookUp)
	q.HandleFunc("GET /v1/apps/default/invocations/{id}/result", func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write(q.calls[r.PathValue("id")].Response)
	})
	q.HandleFunc("DELETE /v1/apps/default/invocations/{id}", func(w http.ResponseWriter, r *http.Request) {
		q.calls[r.PathValue("id")].Status = wire.InvocationCancelled
		w.WriteHeader(http.StatusNoContent)
	})
	q.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { refuseWith(w, 404, wire.CodeNotFound) })
	return q
}

func refuseWith(w http.ResponseWriter, status int, code wire.Code) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(wire.Problem{Status: status, Code: code, Resend: wire.ResendNo})
}

func (q *fakeQueue) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.outages > 0 {
		q.outages--
		refuseWith(w, 503, wire.CodeNoQuorum)
		return
	}
	q.ServeMux.ServeHTTP(w, r)
}

func (q *fakeQueue) accept(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || string(body) == "refuse" {
		refuseWith(w, 400, wire.CodeBadRequest)
		return
	}
	id := r.Header.Get(wire.HeaderRequestID)
	if q.calls[id] == nil && string(body) != "purge" {
		q.calls[id] = &wire.FoundInvocation{Invocation: wire.Invocation{ID: id, Version: q.version, Status: wire.InvocationWaiting, Bytes: int64(len(body))}, Response: body}
		q.submitted = append(q.submitted, string(body))
		q.open[id] = true
		q.peak = max(q.peak, len(q.open))
	}
	w.WriteHeader(http.StatusAccepted)
	_ = json.NewEncoder(w).Encode(wire.Accepted{ID: id})
}

func (q *fakeQueue) lookUp(w http.ResponseWriter, r *http.Request) {
	var in wire.InvocationLookup
	_ = json.NewDecoder(r.Body).Decode(&in)
	out := wire.FoundInvocations{Answered: min(len(in.IDs), 100)}
	for _, id := range slices.Backward(in.IDs[:out.Answered]) {
		call := q.calls[id]
		if call == nil {
			continue
		}
		switch input := string(call.Response); {
		case call.Done(), input == "wait" && !q.released:
		case input == "run" && !q.released:
			call.Status = wire.InvocationRunning
		case input == "fail":
			call.Status, call.Node, call.Error = wire.InvocationFailed, "n2", []byte(`{"errorType":"Oops","errorMessage":"no luck"}`)
		default:
			call.Status, call.Node = wire.InvocationSucceeded, "n1"
		}
		found := *call
		if len(found.Response) > 100 {
			found.Response = nil
		}
		if call.Done() {
			delete(q.open, id)
		}
		if call.Done() || in.Unfinished {
			out.Found = append(out.Found, found)
		}
	}
	_ = json.NewEncoder(w).Encode(out)
}

func (q *fakeQueue) with(change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change()
}

// mapper returns a client of nodes with the given handlers. It uses the first while that works.
func mapper(t *testing.T, responseTimeout time.Duration, nodes ...http.Handler) *client.Client {
	t.Helper()
	cfg := client.DefaultConfig()
	cfg.BackoffMin, cfg.BackoffMax, cfg.ResponseTimeout = time.Millisecond, time.Millisecond, responseTimeout
	for _, handler := range nodes {
		node := httptest.NewServer(handler)
		t.Cleanup(node.Close)
		cfg.Fallbacks = append(cfg.Fallbacks, node.URL)
	}
	cfg.Addresses, cfg.Fallbacks = cfg.Fallbacks[:1], cfg.Fallbacks[1:]
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// mapTexts returns each result's body or error. The input "bad" has an error of its own.
func mapTexts(ctx context.Context, c *client.Client, opts client.MapOptions, texts ...string) (got []string, _ client.MapProgress, _ error) {
	inputs := make(chan client.MapInput, len(texts))
	for i, text := range texts {
		in := client.MapInput{Number: uint32(i + 1), Body: []byte(text)}
		if text == "bad" {
			in.Err = io.ErrUnexpectedEOF
		}
		inputs <- in
	}
	close(inputs)
	if opts.Call.Function == "" {
		opts.Call.Function = "f"
	}
	opts.Run = "run"
	opts.Result = func(r client.MapResult) error {
		if r.Err != nil {
			r.Body = fmt.Appendf(nil, "%d: %.29v", r.Number, r.Err)
		}
		got = append(got, string(r.Body))
		return nil
	}
	progress, err := c.Map(ctx, inputs, opts)
	return got, progress, err
}

func numbers(n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprint(i))
	}
	return texts
}

func TestMapKeepsTheOrderAndItsLimit(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	want := append(numbers(600), strings.Repeat("large", 100), "", "0")
	got, progress, err := mapTexts(t.Context(), mapper(t, 0, q), client.MapOptions{Parallel: 150}, want...)
	if err != nil || !slices.Equal(got, want) || progress.Succeeded != len(want) || progress.Nodes["n1"].Calls != len(want) {
		t.Errorf("got %d results, %+v, %v", len(got), progress, err)
	}
	if q.peak > 150 || len(q.submitted) != len(want) {
		t.Errorf("%d calls were unfinished at once, of %d", q.peak, len(q.submitted))
	}
}

func TestMapGoesOnAfterFailedInputs(t *testing.T) {
	t.Parallel()
	got, progress, err := mapTexts(t.Context(), mapper(t, 0, newFakeQueue()), client.MapOptions{}, "fail", "a", "bad", "refuse", "purge", "b")
	want := []string{"1: function error: Oops: no luck", "a", "3: unexpected EOF", "4: bad_request: ", "5: not found: the cluster no lon", "b"}
	if err != nil || !slices.Equal(got, want) || progress.Failed != 4 || progress.Succeeded != 2 || progress.Nodes["n2"].Failed != 1 {
		t.Errorf("got %q, %+v, %v", got, progress, err)
	}
}

func TestMapRunsAheadOfASlowInput(t *testing.T) {
	t.Parallel()
	for _, unordered := range []bool{false, true} {
		q := newFakeQueue()
		texts := append([]string{"run"}, numbers(10)...)
		opts := client.MapOptions{Parallel: 3, Unordered: unordered, Progress: func(p client.MapProgress) {
			q.with(func() { q.released = p.Succeeded >= 10 })
		}}
		got, _, err := mapTexts(t.Context(), mapper(t, 0, q), opts, texts...)
		if err != nil || len(got) != len(texts) || (got[0] == "run") == unordered {
			t.Errorf("with unordered %v, got %q, %v", unordered, got, err)
		}
	}
}

func TestMapCancelsWaitingCallsAndResumes(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	c := mapper(t, 0, q)
	texts := []string{"a", "run", "wait", "fail", "wait"}
	for try := range 2 { // the second interrupt cancels the replacements of the first calls
		ctx, interrupt := context.WithCancel(t.Context())
		opts := client.MapOptions{Resume: try > 0, Progress: func(p client.MapProgress) {
			q.with(func() {
				if p.Succeeded+p.Failed == 2 && len(q.submitted) == 5+2*try {
					interrupt()
				}
			})
		}}
		_, progress, err := mapTexts(ctx, c, opts, texts...)
		interrupt()
		if !errors.Is(err, context.Canceled) || progress.Cancelled != 2 || progress.Left != 1 {
			t.Fatalf("got %+v, %v", progress, err)
		}
	}
	q.with(func() { q.released, q.submitted = true, nil })
	got, progress, err := mapTexts(t.Context(), c, client.MapOptions{Resume: true}, append(texts, "new")...)
	want := []string{"a", "run", "wait", "4: function error: Oops: no luck", "wait", "new"}
	slices.Sort(q.submitted)
	if err != nil || !slices.Equal(got, want) || progress.Earlier != 3 || !slices.Equal(q.submitted, []string{"new", "wait", "wait"}) {
		t.Errorf("got %q, %+v, %v, after submitting %q", got, progress, err, q.submitted)
	}
}

func TestResumedMapGivesAChangedInputNoOldResult(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	c := mapper(t, 0, q)
	for _, want := range [][]string{{"a", "b"}, {"a", "c"}} {
		if got, _, err := mapTexts(t.Context(), c, client.MapOptions{Resume: true}, want...); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if len(q.submitted) != 3 {
		t.Errorf("submitted %q", q.submitted)
	}
}

func TestMapTakesNoResultOfAnotherVersion(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	c := mapper(t, 0, q)
	for _, version := range []uint64{1, 2} {
		q.with(func() { q.version = version })
		if _, progress, err := mapTexts(t.Context(), c, client.MapOptions{Resume: true}, "a"); err != nil || progress.Succeeded != 1 || progress.Earlier != 0 {
			t.Errorf("version %d: got %+v, %v", version, progress, err)
		}
	}
	if got, progress, err := mapTexts(t.Context(), c, client.MapOptions{Version: 3}, "a"); err != nil || progress.Failed != 1 {
		t.Errorf("a call that ran on another version gave %q, %v", got, err)
	}
}

func TestMapSurvivesTheLossOfItsNode(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*http.Request){
		"dies":    func(*http.Request) { panic(http.ErrAbortHandler) },
		"freezes": func(r *http.Request) { <-r.Context().Done() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := newFakeQueue()
			q.outages = 20
			lost := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				q.ServeHTTP(httptest.NewRecorder(), r) // only the response is lost
				_, _ = io.Copy(io.Discard, r.Body)
				lose(r)
			})
			want := numbers(50)
			got, _, err := mapTexts(t.Context(), mapper(t, 300*time.Millisecond, lost, q), client.MapOptions{Version: 1}, want...)
			q.with(func() {
				if err != nil || !slices.Equal(got, want) || len(q.submitted) != len(want) {
					t.Errorf("got %q, %v, from %d calls", got, err, len(q.submitted))
				}
			})
		})
	}
}

func TestMapEndsIfNoInputCanSucceed(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	c := mapper(t, 0, q)
	if _, _, err := mapTexts(t.Context(), c, client.MapOptions{Call: client.Call{Function: "missing"}}, "a"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("for a missing function, got %v", err)
	}
	q.with(func() { q.outages = 1 << 30 })
	if _, _, err := mapTexts(t.Context(), c, client.MapOptions{Patience: time.Millisecond}, "a"); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("in a lasting outage, got %v", err)
	}
}

func TestMapCancelsACallWhoseAcceptanceWasLost(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	lossy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/f/invocations") {
			q.ServeHTTP(w, r)
			return
		}
		q.ServeHTTP(httptest.NewRecorder(), r)
		interrupt()
		panic(http.ErrAbortHandler)
	})
	if _, progress, err := mapTexts(ctx, mapper(t, 0, lossy), client.MapOptions{}, "wait"); err == nil || progress.Cancelled != 1 {
		t.Errorf("got %+v, %v", progress, err)
	}
}

func TestMapBeginsOnlyOneDurableExecution(t *testing.T) {
	t.Parallel()
	var begun atomic.Int32
	durable := http.NewServeMux()
	durable.HandleFunc("POST /v1/apps/default/functions/f/invocations", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusAccepted)
		_ = json.NewEncoder(w).Encode(wire.Accepted{Execution: fmt.Sprint("e-", begun.Add(1))})
	})
	_, _, err := mapTexts(t.Context(), mapper(t, 0, durable), client.MapOptions{Version: 1}, numbers(50)...)
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "e-1") || begun.Load() != 1 {
		t.Errorf("got %v, after %d executions", err, begun.Load())
	}
}
