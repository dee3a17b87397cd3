package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/invocation"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// fakeCalls records accepted calls and completes them immediately by echoing the event.
type fakeCalls struct {
	invocation.Async // package node tests the rest

	mu       sync.Mutex
	accepted []dispatch.Submission // guarded by mu
	refuse   error
	selected string // by the last cancellation; guarded by mu
}

func (f *fakeCalls) Accept(_ context.Context, _ string, calls ...*dispatch.Submission) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if calls[0].Function == "missing" {
		return fmt.Errorf("%w: %s", plugins.ErrNotFound, calls[0].Function)
	}
	if f.refuse != nil {
		return f.refuse
	}
	kept := *calls[0]
	kept.Body = bytes.Clone(kept.Body)
	f.accepted = append(f.accepted, kept)
	return nil
}

func (f *fakeCalls) Status(_ context.Context, app, id string) (*async.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.accepted {
		if c.RequestID == id && c.App == app {
			return &async.Status{ID: id, Result: dispatch.Result{Function: c.Function, Status: dispatch.StatusSucceeded, Attempts: 1, Body: c.Body, Bytes: int64(len(c.Body)), ContentType: c.ContentType}}, nil
		}
	}
	return nil, events.ErrNotFound
}

func (*fakeCalls) Resolve(context.Context, state.FunctionKey, string) (*state.Version, error) {
	return nil, plugins.ErrNotFound
}

func (f *fakeCalls) Lookup(ctx context.Context, app string, ids []string, _ bool) (found []*async.Status, _ error) {
	for _, id := range ids {
		s, _ := f.Status(ctx, app, id)
		found = append(found, s)
	}
	return found, nil
}

func (*fakeCalls) MaxPayload(*state.Version) int64 { return 0 }

func (f *fakeCalls) Relays(r *dispatch.Result) bool { return string(r.Body) == "elsewhere" }

func (f *fakeCalls) OpenResponse(_ context.Context, _ string, r *dispatch.Result) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(r.Body)), nil
}

func (*fakeCalls) Group(context.Context, string, string, time.Duration) (*eventspb.GroupInfo, error) {
	return new(eventspb.GroupInfo), nil
}

func (*fakeCalls) SetReport(context.Context, string, string, []byte, []byte) error { return nil }

func (*fakeCalls) Report(context.Context, string, string) (_, _ []byte, _ error) {
	return nil, nil, nil
}

func (f *fakeCalls) CancelAll(_ context.Context, app string, sel async.Selector) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.selected = app + " " + sel.Function
	return 0, nil
}

func (*fakeCalls) RedriveAll(context.Context, string, async.Selector) (int, error) { return 0, nil }

func (*fakeCalls) DeleteAll(context.Context, string, async.Selector) (int, error) { return 0, nil }

func (f *fakeCalls) Cancel(ctx context.Context, app, id string) error {
	_, err := f.Status(ctx, app, id)
	return err
}

func (f *fakeCalls) List(ctx context.Context, app string, _ async.Query) (page async.Listing, err error) {
	for _, c := range f.accepted {
		if s, err := f.Status(ctx, app, c.RequestID); err == nil {
			page.Calls = append(page.Calls, *s)
		}
	}
	return page, nil
}

func TestCallsThatNobodyWaitsForAreStored(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, path string
		header     []string
		want       dispatch.Submission // Request.ID is the id that was given
		body       string
	}{
		{
			"native", "/v1/functions/echo/invocations?async=true&qualifier=beta",
			[]string{wire.HeaderRequestID, "r1"},
			dispatch.Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: "r1", App: "default", Function: "echo"}, Qualifier: "beta"}, Dedup: "id:r1"},
			`{"id":"r1"}`,
		},
		{
			"native by header", "/v1/apps/billing/functions/charge/invocations",
			[]string{wire.HeaderRequestID, "r1", wire.HeaderAsync, "true", wire.HeaderIdempotencyKey, "once"},
			dispatch.Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: "r1", App: "billing", Function: "charge"}}, Dedup: "once"},
			`{"id":"r1"}`,
		},
		{
			"lambda", "/2015-03-31/functions/echo:beta/invocations",
			[]string{wire.HeaderRequestID, "r1", "X-Amz-Invocation-Type", "Event"},
			dispatch.Submission{Call: plugins.Call{Invoke: frame.Invoke{RequestID: "r1", App: "default", Function: "echo"}, Qualifier: "beta"}, Dedup: "id:r1"},
			"",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNode(t)
			w := do(newServer(t, n), "POST", c.path, n.invoker, "event", c.header...)
			if w.Code != http.StatusAccepted || w.Body.String() != c.body {
				t.Fatalf("got %d %s", w.Code, w.Body)
			}
			got := n.calls.accepted[0]
			if got.RequestID != c.want.RequestID || got.App != c.want.App || got.Function != c.want.Function || got.Qualifier != c.want.Qualifier ||
				got.Dedup != c.want.Dedup || string(got.Body) != "event" || got.Caller != "invoker" {
				t.Errorf("stored %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestInvalidOptionsAreRefusedByName(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for _, c := range []struct{ query, header, value, says string }{
		{"?async=true", wire.HeaderGroup, strings.Repeat("g", wire.MaxGroup+1), "the limit is 256"},
		{"?async=true", wire.HeaderGroup, "M\xfcller", "not UTF-8"},
		{"?async=true", wire.HeaderPriority, "HIGH", "high, normal or low"},
		{"?async=true", wire.HeaderOrderKey, strings.Repeat("k", wire.MaxKey+1), "the limit is 4096"},
		{"?async=true", wire.HeaderReplace, "true", "needs an idempotency key"},
		{"?async=true", wire.HeaderReplace, "yes", "true or false"},
		{"?async=true", wire.HeaderDelay, "-1", "366 days"},
		{"?async=true", wire.HeaderDelay, "9223372036854775807", "366 days"},
		{"?async=true", wire.HeaderMoreAttributes, "a=%zz", "as in a URL's query"},
		{"?async=true", wire.HeaderMoreAttributes, "a=b%0Ac", "not valid in a header"},
		{"", wire.HeaderDelay, "1000", "needs an asynchronous call"},
		{"", wire.HeaderGroup, "acme", "needs an asynchronous call"},
		{"", wire.HeaderOrderKey, "doc", "needs an asynchronous call"},
	} {
		w := do(s, "POST", "/v1/functions/echo/invocations"+c.query, n.invoker, "event", c.header, c.value)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), c.says) || len(n.calls.accepted) > 0 {
			t.Errorf("%s: %.20s: got %d %s", c.header, c.value, w.Code, w.Body)
		}
	}
}

func TestSelectorRefusesEmptyFieldsAndTakesEverySpelling(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for _, c := range []struct {
		token, selector string
		status          int
		selected        string
	}{
		{n.invoker, `{"function":"f","group":""}`, http.StatusBadRequest, ""},
		{n.invoker, `{"function":"f","group":null}`, http.StatusBadRequest, ""},
		{n.invoker, `{"function":"@shop"}`, http.StatusBadRequest, ""},
		{n.invoker, `{"function":"f:"}`, http.StatusBadRequest, ""},
		{n.invoker, `{"function":"f:2"}`, http.StatusOK, "billing f:2"},
		{n.invoker, `{"function":"f@shop:beta"}`, http.StatusOK, "shop f:beta"},
		{n.invoker, `{"function":"shop/f"}`, http.StatusOK, "shop f"},
		{n.billing, `{"function":"f@billing"}`, http.StatusOK, "billing f"},
		{n.billing, `{"function":"f@shop"}`, http.StatusForbidden, ""},
	} {
		n.calls.selected = ""
		if w := do(s, "POST", "/v1/apps/billing/invocations/cancel", c.token, c.selector); w.Code != c.status || n.calls.selected != c.selected {
			t.Errorf("%s: got %d %s, and selected %q", c.selector, w.Code, w.Body, n.calls.selected)
		}
	}
	if w := do(s, "GET", "/v1/apps/default/invocations?group=", n.reader, ""); w.Code != http.StatusBadRequest {
		t.Errorf("listing an empty group: got %d %s", w.Code, w.Body)
	}
}

func TestLookupAnswersForSeveralCalls(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	do(s, "POST", "/v1/functions/echo/invocations?async=true", n.invoker, "event", wire.HeaderRequestID, "r1")
	const path = "/v1/apps/default/invocations/lookup"
	got := do(s, "POST", path, n.invoker, `{"ids":["r0","r1"]}`).Body.String()
	if strings.Count(got, `"id"`) != 1 || !strings.Contains(got, `"response":"ZXZlbnQ="`) || !strings.Contains(got, `"answered":2`) {
		t.Errorf("got %s", got)
	}
	for _, ids := range []string{``, `"a b"`, strings.Repeat(`"r1",`, wire.MaxLookup) + `"r1"`} {
		if w := do(s, "POST", path, n.invoker, `{"ids":[`+ids+`]}`); w.Code != http.StatusBadRequest {
			t.Errorf("ids %.20s: got %d %s", ids, w.Code, w.Body)
		}
	}
	if w := do(s, "POST", path, n.billing, `{"ids":["r1"]}`); w.Code != http.StatusForbidden {
		t.Errorf("another app's token got %d %s", w.Code, w.Body)
	}
}

func TestCallsThatCannotBeStoredAreRefusedAtOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		function string
		refuse   error
		status   int
	}{
		{"missing", nil, http.StatusNotFound},
		{"echo", events.ErrUnavailable, http.StatusServiceUnavailable},
		{"echo", errdefs.ErrOverloaded, http.StatusTooManyRequests},
		{"echo", errdefs.ErrDiskFull, http.StatusInsufficientStorage},
		{"echo", async.ErrRefused, http.StatusBadRequest},
	} {
		n := newFakeNode(t)
		n.calls.refuse = c.refuse
		s := newServer(t, n)
		for path, header := range map[string]string{
			"/v1/functions/" + c.function + "/invocations?async=true":   "",
			"/2015-03-31/functions/" + c.function + "/invocations":      "Event",
			"/v1/apps/default/functions/" + c.function + "/invocations": "",
		} {
			if w := do(s, "POST", path, n.invoker, "x", "X-Amz-Invocation-Type", header, wire.HeaderAsync, "true"); w.Code != c.status {
				t.Errorf("%s after %v: status %d, want %d", path, c.refuse, w.Code, c.status)
			}
		}
	}
}

func TestNodeRelaysAResultUnlessOnlyALocalOneIsWanted(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for id, want := range map[string]int{"here": http.StatusOK, "elsewhere": http.StatusConflict} {
		do(s, "POST", "/v1/functions/echo/invocations?async=true", n.invoker, id, wire.HeaderRequestID, id)
		path := "/v1/apps/default/invocations/" + id + "/result"
		if w := do(s, "GET", path, n.invoker, "", wire.HeaderOnlyLocal, "true"); w.Code != want {
			t.Errorf("only a local result, %s: status %d", id, w.Code)
		}
		if w := do(s, "GET", path, n.invoker, ""); w.Body.String() != id {
			t.Errorf("any result, %s: %d %s", id, w.Code, w.Body)
		}
	}
}

func TestStoredCallsCanBeAskedFor(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	do(s, "POST", "/v1/functions/echo/invocations?async=true", n.invoker, "event", wire.HeaderRequestID, "r1", "Content-Type", "text/plain")
	const path = "/v1/apps/default/invocations"
	if got := into[wire.Invocation](t, do(s, "GET", path+"/r1", n.invoker, ""), http.StatusOK); got.Status != wire.InvocationSucceeded || got.Function != "echo" || !got.Done() {
		t.Errorf("status %+v", got)
	}
	if w := do(s, "GET", path+"/r1/result", n.invoker, ""); w.Code != http.StatusOK || w.Body.String() != "event" || w.Header().Get("Content-Type") != "text/plain" {
		t.Errorf("result %d %s %v", w.Code, w.Body, w.Header())
	}
	if got := into[wire.Invocations](t, do(s, "GET", path+"?limit=5&since=1h", n.reader, ""), http.StatusOK); len(got.Items) != 1 {
		t.Errorf("list %+v", got)
	}
	for path, status := range map[string]int{path + "/r1": http.StatusNoContent, path + "/r2": http.StatusNotFound} {
		if w := do(s, "DELETE", path, n.invoker, ""); w.Code != status {
			t.Errorf("delete %s: status %d, want %d", path, w.Code, status)
		}
	}
	for _, query := range []string{"?limit=0", "?limit=x", "?since=yesterday"} {
		if w := do(s, "GET", path+query, n.reader, ""); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status %d", query, w.Code)
		}
	}
}

func (*fakeCalls) Wait(_ context.Context, _ string, from *async.Status, _ time.Duration, _ uint32) (*async.Status, error) {
	return from, nil
}

func (*fakeCalls) Schedules(context.Context, string, string, string, int) (async.SchedulePage, error) {
	return async.SchedulePage{}, nil
}
