package client_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// fakeQueue is the asynchronous API of a cluster. An input's text decides what becomes of its call: one that has
// "fail" or is "refuse", "purge", "wait" or "run" does that, and any other is echoed. A large one needs a fetch.
type fakeQueue struct {
	http.ServeMux

	mu        sync.Mutex
	calls     map[string]*wire.FoundInvocation
	keys      map[string]bool
	submitted []string // the inputs, without duplicates
	released  bool     // calls no longer wait or run
	fixed     bool     // calls no longer fail
	outages   int      // requests that are yet to be refused
	peak      int      // the most calls that the client had not seen finished
	open      map[string]bool
	options   map[string]bool // each group and priority
	version   uint64          // runs every call
	// quota limits the bytes of calls, and stored is the most that they have had.
	quota, stored int64
	drops         int // responses that are yet to be dropped
}

func newFakeQueue() *fakeQueue {
	q := &fakeQueue{calls: map[string]*wire.FoundInvocation{}, keys: map[string]bool{}, open: map[string]bool{}, options: map[string]bool{}, version: 1, quota: 1 << 30}
	q.HandleFunc("GET /v1/apps/default/functions/f/resolution", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(wire.ResolvedVersion{Number: q.version})
	})
	q.HandleFunc("PUT /v1/apps/default/groups/{group}/map", func(http.ResponseWriter, *http.Request) {})
	q.HandleFunc("POST /v1/apps/default/functions/f/invocations", q.acceptOne)
	q.HandleFunc("POST /v1/apps/default/functions/f/submissions", q.acceptMany)
	q.HandleFunc("POST /v1/apps/default/invocations/lookup", q.lookUp)
	q.HandleFunc("POST /v1/apps/default/invocations/release", func(w http.ResponseWriter, r *http.Request) {
		var in wire.InvocationRelease
		_ = json.NewDecoder(r.Body).Decode(&in)
		maps.DeleteFunc(q.calls, func(id string, call *wire.FoundInvocation) bool { return call.Done() && slices.Contains(in.IDs, id) })
		w.WriteHeader(http.StatusNoContent)
	})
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

func (q *fakeQueue) used() (bytes int64) {
	for _, call := range q.calls {
		bytes += call.Bytes
	}
	return bytes
}

func (q *fakeQueue) accept(id string, body []byte) {
	if string(body) == "purge" {
		return
	}
	q.calls[id] = &wire.FoundInvocation{Response: body, Invocation: wire.Invocation{
		ID: id, Version: q.version, Status: wire.InvocationWaiting, Bytes: int64(len(body)), InputSHA256: fmt.Sprintf("%x", sha256.Sum256(body)),
	}}
	q.submitted = append(q.submitted, string(body))
	q.open[id] = true
	q.peak = max(q.peak, len(q.open))
	q.stored = max(q.stored, q.used())
}

func (q *fakeQueue) acceptOne(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	key := r.Header.Get(wire.HeaderIdempotencyKey)
	switch {
	case err != nil:
		refuseWith(w, 400, wire.CodeBadRequest)
		return
	case q.keys[key]:
	case q.used()+int64(len(body)) > q.quota:
		refuseWith(w, 403, wire.CodeLimit)
		return
	default:
		q.keys[key] = true
		q.options[r.Header.Get(wire.HeaderGroup)+" "+r.Header.Get(wire.HeaderPriority)] = true
		q.accept(r.Header.Get(wire.HeaderRequestID), body)
	}
	w.WriteHeader(http.StatusAccepted)
	_ = json.NewEncoder(w).Encode(wire.Accepted{})
}

func (q *fakeQueue) acceptMany(w http.ResponseWriter, r *http.Request) {
	var in wire.Submissions
	_ = json.NewDecoder(r.Body).Decode(&in)
	var out wire.Submitted
	for _, call := range in.Calls {
		if string(call.Body) == "refuse" {
			out.Refused = append(out.Refused, wire.RefusedSubmission{ID: call.ID, Reason: "no"})
		} else if !q.keys[in.Key] {
			q.options[call.Group+" "+call.Priority] = true
			q.accept(call.ID, call.Body)
		}
	}
	q.keys[in.Key] = true
	_ = json.NewEncoder(w).Encode(out)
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
		case strings.Contains(input, "fail") && !q.fixed:
			call.Status, call.Node, call.Error = wire.InvocationFailed, "n2", []byte(`{"errorType":"Oops","errorMessage":"no luck"}`)
			call.Final = true
		case strings.Contains(input, "outage") && !q.fixed:
			call.Status, call.Attempts, call.Reason = wire.InvocationFailed, 3, "the database is down"
		case q.drops > 0:
			q.drops--
			call.Status, call.Dropped = wire.InvocationFailed, true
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
	out.Backlog = &wire.CallBacklog{Running: q.count(wire.InvocationRunning), Waiting: q.count(wire.InvocationWaiting), UsedBytes: q.used(), QuotaBytes: q.quota}
	_ = json.NewEncoder(w).Encode(out)
}

func (q *fakeQueue) count(status string) (n int) {
	for _, call := range q.calls {
		if call.Status == status {
			n++
		}
	}
	return n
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
		if r.File != "" {
			r.Body, _ = os.ReadFile(r.File)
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
	want := []string{"1: function error: Oops: no luck", "a", "3: unexpected EOF", "4: invalid request: no", "5: not found: the cluster no lon", "b"}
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

func TestMapCancelsItsCallsAndResumes(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	c := mapper(t, 0, q)
	texts := []string{"a", "run", "wait", "fail", "wait"}
	for try := range 2 { // the second interrupt cancels the replacements of the first calls
		ctx, interrupt := context.WithCancel(t.Context())
		opts := client.MapOptions{Resume: try > 0, Progress: func(p client.MapProgress) {
			q.with(func() {
				if p.Succeeded+p.Failed == 2 && len(q.submitted) == 5+3*try {
					interrupt()
				}
			})
		}}
		_, progress, err := mapTexts(ctx, c, opts, texts...)
		interrupt()
		if !errors.Is(err, context.Canceled) || progress.Cancelled != 3 || progress.Left != 0 {
			t.Fatalf("got %+v, %v", progress, err)
		}
	}
	q.with(func() { q.released, q.submitted = true, nil })
	got, progress, err := mapTexts(t.Context(), c, client.MapOptions{Resume: true}, append(texts, "new")...)
	want := []string{"a", "run", "wait", "4: function error: Oops: no luck", "wait", "new"}
	slices.Sort(q.submitted)
	if err != nil || !slices.Equal(got, want) || progress.Earlier != 2 || !slices.Equal(q.submitted, []string{"new", "run", "wait", "wait"}) {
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
			var once sync.Once
			lost := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.HasSuffix(r.URL.Path, "/submissions") {
					q.ServeHTTP(w, r)
					return
				}
				defer once.Do(func() { q.with(func() { q.outages = 20 }) })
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
		if !strings.HasSuffix(r.URL.Path, "/f/submissions") {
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

func saves() error { return nil }

func TestMapStaysWithinHalfOfTheQuotaAndFreesIt(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	q.quota = 8 << 20
	var want []string
	for i := range 40 {
		want = append(want, strings.Repeat(fmt.Sprint(i%10), 400<<10))
	}
	want[7] = strings.Repeat("x", 6<<20) // it goes alone, and comes back as a file
	texts := append(slices.Clone(want), strings.Repeat("y", 9<<20))
	dir := t.TempDir()
	got, progress, err := mapTexts(t.Context(), mapper(t, 0, q), client.MapOptions{Sync: saves, TempDir: dir}, texts...)
	if err != nil || !slices.Equal(got[:40], want) || got[40] != "41: limit: " || progress.Failed != 1 {
		t.Fatalf("got %d results, %+v, %v", len(got), progress, err)
	}
	left, _ := os.ReadDir(dir)
	if q.stored != 6<<20 || len(q.calls) > 0 || len(left) > 0 {
		t.Errorf("the cluster had up to %d bytes; %d calls and %d files are left", q.stored, len(q.calls), len(left))
	}
}

func TestMapReleasesNothingThatIsNotSaved(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	_, _, err := mapTexts(t.Context(), mapper(t, 0, q), client.MapOptions{Sync: func() error { return syscall.ENOSPC }}, "a", "b")
	if !errors.Is(err, syscall.ENOSPC) || len(q.calls) != 2 {
		t.Errorf("got %v, and %d results are left", err, len(q.calls))
	}
}

func TestMapRepeatsACallWhoseResponseWasDropped(t *testing.T) {
	t.Parallel()
	for drops, failed := range []int{0, 0, 0, 1} {
		q := newFakeQueue()
		q.drops = drops
		_, progress, err := mapTexts(t.Context(), mapper(t, 0, q), client.MapOptions{}, "a")
		if err != nil || progress.Failed != failed || len(q.submitted) != min(drops+1, 3) {
			t.Errorf("after %d drops, got %+v, %v from %d calls", drops, progress, err, len(q.submitted))
		}
	}
}

func TestMapFailsAnInputThatChangesOrVanishes(t *testing.T) {
	t.Parallel()
	inputs := make(chan client.MapInput, 5)
	for _, text := range []string{"same", "diff", "cut", "longer", ""} {
		inputs <- client.MapInput{Name: text + ".txt", Size: 4, SHA256: sha256.Sum256([]byte("same")), Open: func() (io.ReadCloser, error) {
			if text == "" {
				return nil, os.ErrNotExist
			}
			return io.NopCloser(strings.NewReader(text)), nil
		}}
	}
	close(inputs)
	var got []string
	_, err := mapper(t, 0, newFakeQueue()).Map(t.Context(), inputs, client.MapOptions{Call: client.Call{Function: "f"}, Run: "run", Result: func(r client.MapResult) error {
		got = append(got, fmt.Sprintf("%.14v", r.Err))
		return nil
	}})
	if want := []string{"<nil>", "it has changed", "it has changed", "it has changed", "file does not "}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestMapIsAGroupAndReportsItsInputs(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	var reports []wire.MapReport
	q.HandleFunc("PUT /v1/apps/default/groups/map:run/map", func(_ http.ResponseWriter, r *http.Request) {
		var report wire.MapReport
		_ = json.NewDecoder(r.Body).Decode(&report)
		reports = append(reports, report)
	})
	opts := client.MapOptions{Priority: wire.PriorityLow, Total: func() int { return 4 }}
	if _, _, err := mapTexts(t.Context(), mapper(t, 0, q), opts, "a", "bad", "b", strings.Repeat("large", 10_000)); err != nil {
		t.Fatal(err)
	}
	want := wire.MapReport{Function: "f", Status: wire.MapFinished, Total: 4, Succeeded: 3, Failed: 1, LastFailure: "input 2: unexpected EOF"}
	want.Failures = &wire.MapFailures{Causes: []wire.MapCause{{Cause: "unexpected EOF", Count: 1, Inputs: []wire.FailedInput{{Name: "input 2", Error: "unexpected EOF"}}}}}
	if last := reports[len(reports)-1]; !reflect.DeepEqual(last, want) || len(q.options) != 1 || !q.options["map:run low"] {
		t.Errorf("the last report is %+v, and the calls had the options %v", last, q.options)
	}
}

func TestBadInputOfABatchFailsAlone(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	got, _, err := mapTexts(t.Context(), mapper(t, 0, q), client.MapOptions{Batch: 3, Sync: saves}, "1", "[2]", "3", "4", `"fail"`, "{", "7")
	want := []string{"1", "[2]", "3", "4", "5: function error: Oops: no luck", "6: an input in a batch must be J", "7"}
	slices.Sort(q.submitted)
	calls := []string{`["fail"]`, "[1,[2],3]", `[4,"fail"]`, "[4]", "[7]"}
	if err != nil || !slices.Equal(got, want) || !slices.Equal(q.submitted, calls) || len(q.calls) > 0 {
		t.Errorf("got %q, %v, from the calls %q, of which %d are left", got, err, q.submitted, len(q.calls))
	}
}

func TestMapTriesAFailureOnceMore(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		recovers, endless bool
	}{"at the end": {true, false}, "while it waits for inputs": {true, true}, "in vain": {false, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := newFakeQueue()
			inputs := make(chan client.MapInput, 2)
			inputs <- client.MapInput{Number: 1, Body: []byte("outage")}
			inputs <- client.MapInput{Number: 2, Body: []byte("a")}
			end := sync.OnceFunc(func() { close(inputs) })
			if !tc.endless {
				end()
			}
			var first *client.MapResult
			progress, err := mapper(t, 0, q).Map(t.Context(), inputs, client.MapOptions{
				Call: client.Call{Function: "f"}, Run: "run", Sync: saves,
				Failure: func(client.MapResult, bool) { q.with(func() { q.fixed = tc.recovers }) },
				Result: func(r client.MapResult) error {
					first = cmp.Or(first, &r)
					end()
					return nil
				},
			})
			if err != nil || (first.Err == nil) != tc.recovers || first.Call.Attempts < 3 || progress.Succeeded+progress.Failed != 2 {
				t.Errorf("got %+v, %+v, %v", first, progress, err)
			}
			if slices.Sort(q.submitted); !slices.Equal(q.submitted, []string{"a", "outage", "outage"}) || len(q.calls) > 0 {
				t.Errorf("submitted %q, and left %d", q.submitted, len(q.calls))
			}
		})
	}
}

func TestMapStopsIfItsFirstInputsFail(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	c := mapper(t, 0, q)
	texts := slices.Repeat([]string{"fail"}, 400)
	got, _, err := mapTexts(t.Context(), c, client.MapOptions{StopAfter: 10}, texts...)
	if !errors.Is(err, client.ErrFirstFailed) || len(got) != len(q.submitted) || len(got) > 50 {
		t.Fatalf("got %d results of %d calls, %v", len(got), len(q.submitted), err)
	}
	q.with(func() { q.fixed, q.version = true, 2 })
	if got, _, err = mapTexts(t.Context(), c, client.MapOptions{StopAfter: 10, Resume: true, Retry: true}, texts...); err != nil || !slices.Equal(got, texts) {
		t.Errorf("the retry got %q, %v", got, err)
	}
	texts[9] = "good"
	if got, _, err = mapTexts(t.Context(), mapper(t, 0, newFakeQueue()), client.MapOptions{StopAfter: 10}, texts...); err != nil || len(got) != len(texts) {
		t.Errorf("with a success among the first, got %d results, %v", len(got), err)
	}
}

func TestStoppedMapDoesNotTryEachInputOfItsBatches(t *testing.T) {
	t.Parallel()
	for _, inputs := range []int{100, 101, 1000} { // the last of 101 fails before its turn, which never comes
		q := newFakeQueue()
		texts := slices.Repeat([]string{`"fail"`}, inputs)
		opts := client.MapOptions{StopAfter: 10, Batch: 100, Parallel: 4, Sync: saves}
		got, progress, err := mapTexts(t.Context(), mapper(t, 0, q), opts, texts...)
		if !errors.Is(err, client.ErrFirstFailed) || len(got) < 10 || len(q.submitted) > 50 || len(q.calls) > 0 {
			t.Errorf("got %d of %d results from %d calls, of which %d are left: %+v, %v", len(got), inputs, len(q.submitted), len(q.calls), progress, err)
		}
	}
}

func TestInterruptThatEndsTheInputsIsNoSuccess(t *testing.T) {
	t.Parallel()
	c := mapper(t, 0, newFakeQueue())
	for range 20 { // Map may notice either first
		ctx, interrupt := context.WithCancel(t.Context())
		inputs := make(chan client.MapInput, 1)
		inputs <- client.MapInput{Number: 1, Saved: true}
		_, err := c.Map(ctx, inputs, client.MapOptions{Call: client.Call{Function: "f"}, Run: "run", Result: func(client.MapResult) error {
			interrupt()
			close(inputs)
			return nil
		}})
		interrupt()
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v", err)
		}
	}
}

func TestMapReportsAFailedAttemptAtOnce(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	var attempt error
	opts := client.MapOptions{
		Progress: func(client.MapProgress) {
			q.with(func() {
				for _, call := range q.calls {
					call.Attempts = 1
					call.Reason = "function: Oops: no luck"
				}
			})
		},
		Failure: func(r client.MapResult, _ bool) {
			attempt = r.Err
			q.with(func() { q.released = true })
		},
	}
	_, _, err := mapTexts(t.Context(), mapper(t, 0, q), opts, "wait")
	if err != nil || fmt.Sprint(attempt) != "function: Oops: no luck" {
		t.Errorf("got %q, %v", attempt, err)
	}
}

func TestMapStopsIfItsBucketTakesNoMoreResults(t *testing.T) {
	t.Parallel()
	q := newFakeQueue()
	q.drops = 1 << 20
	q.quota = 8 << 10
	inputs := make(chan client.MapInput, 40)
	for i := range cap(inputs) {
		inputs <- client.MapInput{Number: uint32(i + 1), Output: &wire.ObjectRef{Bucket: "b", Key: fmt.Sprint(i)}}
	}
	close(inputs)
	opts := client.MapOptions{Call: client.Call{Function: "f"}, Run: "run", Parallel: 2, Sync: saves, Result: func(client.MapResult) error { return nil }}
	progress, err := mapper(t, 0, q).Map(t.Context(), inputs, opts)
	if !strings.Contains(fmt.Sprint(err), "--max-storage") || progress.Failed > 20 {
		t.Errorf("got %+v, %v", progress, err)
	}
}

func TestLargeResponseInTheSharedDirectoryIsPrivate(t *testing.T) {
	t.Parallel()
	inputs := make(chan client.MapInput, 1)
	inputs <- client.MapInput{Number: 1, Body: []byte(strings.Repeat("a", 2<<20))}
	close(inputs)
	opts := client.MapOptions{Call: client.Call{Function: "f"}, Run: "run", Result: func(r client.MapResult) error {
		info, err := os.Stat(r.File)
		if err == nil && info.Mode().Perm() != 0o600 {
			t.Errorf("the response has the mode %v", info.Mode())
		}
		return errors.Join(r.Err, err)
	}}
	if _, err := mapper(t, time.Minute, newFakeQueue()).Map(t.Context(), inputs, opts); err != nil {
		t.Error(err)
	}
}

func TestUploadWaitsWhileItsNodeAnswersOthers(t *testing.T) {
	t.Parallel()
	for _, frozen := range []bool{false, true} {
		var uploads, probes atomic.Int64
		stored := make(chan struct{})
		slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				uploads.Add(1)
				_, _ = io.Copy(io.Discard, r.Body)
			} else if !frozen {
				if probes.Add(1) == 3 {
					close(stored)
				}
				return
			}
			select {
			case <-stored:
			case <-r.Context().Done():
			}
		})
		var others atomic.Int64
		c := mapper(t, time.Second, slow, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				others.Add(1)
			}
		}))
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(make([]byte, 1<<20))), nil }
		err := c.PutObject(t.Context(), "default", "b", "k", "", open, 1<<20)
		if err != nil || uploads.Load() != 1 || frozen != (others.Load() == 1) {
			t.Errorf("frozen is %v: %d uploads, and %d to another node: %v", frozen, uploads.Load(), others.Load(), err)
		}
		if frozen && (c.PutObject(t.Context(), "default", "b", "k", "", open, 1<<20) != nil || uploads.Load() != 1) {
			t.Error("the frozen node got the next upload too")
		}
	}
}
