package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const native = "/v1/functions/echo/invocations"

func TestInvokeAnswersWithBodyAndFacts(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	var got plugins.Call
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		got = *req
		got.Body = []byte(string(req.Body))
		resp := answer(req, []byte("pong"))
		resp.LogTail = []byte("a line\n")
		return resp, nil
	}
	w := do(newServer(t, n), "POST", "/v1/apps/billing/functions/charge/invocations?qualifier=live", n.invoker, "ping",
		"Content-Type", "text/plain", wire.HeaderRequestID, "my-id.1", wire.HeaderLog, "tail",
		wire.HeaderTimeout, "1500", wire.HeaderAttributePrefix+"Width", "200",
		"Traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	if w.Code != http.StatusOK || w.Body.String() != "pong" {
		t.Fatalf("status %d, body %q", w.Code, w.Body)
	}
	if left := time.Until(got.Deadline); left < time.Second || left > 1500*time.Millisecond {
		t.Errorf("deadline in %v", left)
	}
	got.Deadline = time.Time{}
	want := plugins.Call{
		Invoke: frame.Invoke{
			RequestID: "my-id.1", App: "billing", Function: "charge", ContentType: "text/plain", Trace: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
			Attributes: plugins.Attributes{{Name: "width", Value: "200"}},
		},
		Qualifier: "live", Body: []byte("ping"), Caller: "invoker", WantLogs: true,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("request differs:\n%s", diff)
	}
	for name, want := range map[string]string{
		wire.HeaderRequestID: "my-id.1", wire.HeaderVersion: "billing/charge:1", wire.HeaderNode: testNode, wire.HeaderStart: "warm",
		"Content-Length": "4", "Content-Type": "text/plain", wire.HeaderLog: base64.StdEncoding.EncodeToString([]byte("a line\n")),
		wire.HeaderError: "",
	} {
		if got := w.Header().Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if timing := w.Header().Get("Server-Timing"); !strings.HasPrefix(timing, "queue;dur=0.001, run;dur=2.000, total;dur=") {
		t.Errorf("Server-Timing is %q", timing)
	}
}

func TestInvokeMapsErrors(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name   string
		err    error
		status int
		code   wire.Code
		resend wire.Resend
		retry  string
		lambda string
	}{
		{"unknown function", fmt.Errorf("x: %w", plugins.ErrNotFound), 404, wire.CodeNotFound, wire.ResendNo, "", "ResourceNotFoundException"},
		{"busy", &plugins.BusyError{Function: "f", RetryAfter: 1200 * time.Millisecond}, 429, wire.CodeBusy, wire.ResendSafe, "2", "TooManyRequestsException"},
		{"start failed", &plugins.StartError{Reason: "exit 1"}, 503, wire.CodeStartFailed, wire.ResendNo, "", "Runtime.Unknown"},
		{"unknown outcome", &plugins.UnknownOutcomeError{Err: io.EOF}, 502, wire.CodeUnknownOutcome, wire.ResendIfIdempotent, "", "Sandbox.Failure"},
		{"timeout", plugins.ErrTimeout, 504, wire.CodeTimeout, wire.ResendNo, "", "Sandbox.Timedout"},
		{"draining", plugins.ErrDraining, 503, wire.CodeDraining, wire.ResendSafe, "1", "ServiceException"},
		{"too deep", plugins.ErrTooDeep, 400, wire.CodeTooDeep, wire.ResendNo, "", "RecursiveInvocationException"},
		{"not started", fmt.Errorf("x: %w", plugins.ErrNotStarted), 503, wire.CodeUnavailable, wire.ResendSafe, "1", "ServiceException"},
		{"internal", errors.New("dial 10.0.0.7: secret"), 500, wire.CodeInternal, wire.ResendIfIdempotent, "", "ServiceException"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNode(t)
			n.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) { return nil, tc.err }
			s := newServer(t, n)
			w := do(s, "POST", native, n.invoker, "x", wire.HeaderRequestID, "id1")
			var p wire.Problem
			if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil {
				t.Fatal(err)
			}
			if w.Code != tc.status || p.Status != tc.status || p.Code != tc.code || p.Resend != tc.resend || p.RequestID != "id1" {
				t.Errorf("status %d, %+v", w.Code, p)
			}
			if w.Header().Get("Content-Type") != "application/problem+json" || w.Header().Get(wire.HeaderError) != string(tc.code) {
				t.Errorf("headers %v", w.Header())
			}
			if got := w.Header().Get("Retry-After"); got != tc.retry {
				t.Errorf("Retry-After is %q, want %q", got, tc.retry)
			}
			if strings.Contains(w.Body.String(), "10.0.0.7") {
				t.Error("the cause of an internal error leaks")
			}
			w = do(s, "POST", "/2015-03-31/functions/echo/invocations", n.invoker, "x")
			if !strings.HasSuffix(tc.lambda, "Exception") { // clients must not retry
				if w.Code != 200 || w.Header().Get("X-Amz-Function-Error") != "Unhandled" || !strings.Contains(w.Body.String(), tc.lambda) {
					t.Errorf("lambda: status %d, %s", w.Code, w.Body)
				}
			} else if w.Code != tc.status || w.Header().Get("X-Amzn-ErrorType") != tc.lambda {
				t.Errorf("lambda: status %d, %v", w.Code, w.Header())
			}
			if tc.code == wire.CodeBusy && !strings.Contains(w.Body.String(), "ConcurrentInvocationLimitExceeded") {
				t.Errorf("lambda: no reason in %s", w.Body)
			}
		})
	}
}

func TestLambdaAPIReportsAFailureStatus(t *testing.T) {
	t.Parallel()
	for status, fails := range map[uint16]bool{0: false, 201: false, 302: true, 404: true, 500: true} {
		n := newFakeNode(t)
		n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
			resp := answer(req, []byte("some text"))
			resp.Status = status
			return resp, nil
		}
		s := newServer(t, n)
		for _, path := range []string{"/2015-03-31/functions/echo/invocations", "/2021-11-15/functions/echo/response-streaming-invocations"} {
			w := do(s, "POST", path, n.invoker, "x")
			body := w.Body.String()
			flagged := w.Header().Get("X-Amz-Function-Error") != "" || strings.Contains(body, "ErrorCode")
			named := strings.Contains(body, fmt.Sprint("HTTP", status))
			if w.Code != http.StatusOK || flagged != fails || named != fails || !strings.Contains(body, "some text") {
				t.Errorf("with the status %d, %s answers %d, %v, %q", status, path, w.Code, w.Header(), body)
			}
		}
	}
}

func TestFunctionErrorIsToldApart(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		resp := answer(req, nil)
		resp.FunctionError = &plugins.FunctionError{Type: "Oops", Message: "it broke", Stack: "a\nb\n", Unhandled: true}
		return resp, nil
	}
	s := newServer(t, n)
	w := do(s, "POST", native, n.invoker, "x")
	var p wire.Problem
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil {
		t.Fatal(err)
	}
	want := &wire.FunctionError{Type: "Oops", Message: "it broke", Stack: []string{"a", "b"}}
	if diff := cmp.Diff(want, p.Error); diff != "" || w.Code != 500 || w.Header().Get(wire.HeaderFunctionError) != "Unhandled" {
		t.Errorf("status %d, header %q:\n%s", w.Code, w.Header().Get(wire.HeaderFunctionError), diff)
	}
	if w.Header().Get(wire.HeaderVersion) != "default/echo:1" {
		t.Errorf("no version in %v", w.Header())
	}
	w = do(s, "POST", "/2015-03-31/functions/echo/invocations", n.invoker, "x")
	if w.Code != 200 || w.Header().Get("X-Amz-Function-Error") != "Unhandled" ||
		w.Body.String() != `{"errorType":"Oops","errorMessage":"it broke","stackTrace":["a","b"]}` {
		t.Errorf("lambda: %d %v %s", w.Code, w.Header(), w.Body)
	}
}

func TestResentCallRunsOnlyIfIdempotent(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	w := do(s, "POST", native, n.invoker, "x", wire.HeaderResend, wire.ResendUnknown)
	if w.Code != http.StatusConflict || w.Header().Get(wire.HeaderError) != string(wire.CodeNotIdempotent) {
		t.Errorf("not idempotent: %d %s", w.Code, w.Body)
	}
	w = do(s, "POST", "/v1/functions/idem/invocations", n.invoker, "x", wire.HeaderResend, wire.ResendUnknown)
	if w.Code != http.StatusOK {
		t.Errorf("idempotent: %d %s", w.Code, w.Body)
	}
}

func TestInvokeRefusesBadRequests(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	into[wire.Trigger](t, do(newServer(t, n), "PUT", "/v1/apps/default/triggers/all", n.deployer, `{"function":"echo","route":"/echo/{path*}"}`), http.StatusOK)
	s := newServer(t, n, func(c *Config) { c.MaxBody = 10 })
	for _, tc := range []struct {
		name   string
		path   string
		body   string
		header []string
		status int
	}{
		{"too large", native, "12345678901", nil, 413},
		{"as large as allowed", native, "1234567890", nil, 200},
		{"bad timeout", native, "", []string{wire.HeaderTimeout, "soon"}, 400},
		{"negative timeout", native, "", []string{wire.HeaderTimeout, "-1"}, 400},
		{"huge timeout", native, "", []string{wire.HeaderTimeout, "9223372036854775807"}, 200},
		{"dot segments", "/app/default/echo/../echo", "", nil, 400},
		{"empty segments", "/v1//functions/echo/invocations", "", nil, 400},
		{"encoded dot segments", "/app/default/echo/%2e%2e/x", "", nil, 400},
		{"control character", "/app/default/echo/%00", "", nil, 400},
		{"dots inside a segment", "/app/default/echo/a..b/.well-known", "", nil, 200},
	} {
		w := do(s, "POST", tc.path, n.invoker, tc.body, tc.header...)
		if w.Code != tc.status {
			t.Errorf("%s: status %d, want %d: %s", tc.name, w.Code, tc.status, w.Body)
		}
	}
}

func TestInvalidRequestIDIsReplaced(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for _, id := range []string{"", "with space", strings.Repeat("x", 65), "a/b"} {
		w := do(s, "POST", native, n.invoker, "", wire.HeaderRequestID, id)
		if got := w.Header().Get(wire.HeaderRequestID); len(got) != 26 || got == id {
			t.Errorf("%q became %q", id, got)
		}
	}
}

func TestRoutedCallSeesTheRequest(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	var got plugins.Call
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		got = *req
		resp := answer(req, []byte("made"))
		resp.Status = http.StatusCreated
		resp.Attributes = plugins.Attributes{
			{Name: "location", Value: "/x"},
			{Name: "X-Covey-Node", Value: "forged"},
			{Name: "Connection", Value: "close"},

			{Name: "Set-Cookie", Value: "a=1"},
			{Name: "Set-Cookie", Value: "b=2"},
		}
		return resp, nil
	}
	s := newServer(t, n)
	into[wire.Trigger](t, do(s, "PUT", "/v1/apps/billing/triggers/ab", n.deployer, `{"function":"charge","route":"/a/b"}`), http.StatusOK)
	w := do(s, "PUT", "/app/billing/a/b?x=1", n.invoker, "body", wire.HeaderRequestID, "11111111-2222-3333-4444-555555555555", "X-Custom", "v")
	if w.Code != http.StatusCreated || w.Body.String() != "made" {
		t.Fatalf("%d %q", w.Code, w.Body)
	}
	if got.App != "billing" || got.Function != "charge" || got.RequestID != "11111111-2222-3333-4444-555555555555" {
		t.Errorf("request %+v", got)
	}
	want := map[string]string{
		asserted.Method: "PUT", asserted.Path: "/a/b", asserted.Query: "x=1", asserted.Host: "example.com",
		asserted.Remote: "192.0.2.1", asserted.HeaderPrefix + "x-custom": "v",
		"http-header-x-forwarded-prefix": "/app/billing", asserted.Trigger: "ab",
		"http-header-x-forwarded-for": "192.0.2.1", "http-header-x-forwarded-host": "example.com", "http-header-x-forwarded-proto": "http",
	}
	attributes := map[string]string{}
	for _, a := range got.Attributes {
		attributes[a.Name] = a.Value
	}
	if diff := cmp.Diff(want, attributes); diff != "" {
		t.Errorf("attributes differ:\n%s", diff)
	}
	h := w.Header()
	if h.Get("Location") != "/x" || h.Get(wire.HeaderNode) != testNode || h.Get("Connection") != "" ||
		h.Get(wire.HeaderRequestID) != got.RequestID ||
		!slices.Equal(h["Set-Cookie"], []string{"a=1", "b=2"}) {
		t.Errorf("headers %v", h)
	}
}

func TestLambdaDialect(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		resp := answer(req, []byte(req.Attributes.Get(asserted.ClientContext)+req.Qualifier))
		if req.WantLogs {
			resp.LogTail = []byte("tail")
		}
		return resp, nil
	}
	s := newServer(t, n)
	const path = "/2015-03-31/functions/echo/invocations"
	clientContext := base64.StdEncoding.EncodeToString([]byte(`{"a":1}`))
	for _, tc := range []struct {
		name   string
		path   string
		header []string
		status int
		body   string
	}{
		{"plain", path, nil, 200, ""},
		{"dry run", path, []string{"X-Amz-Invocation-Type", "DryRun"}, 204, ""},
		{"dry run of nothing", "/2015-03-31/functions/nope/invocations", []string{"X-Amz-Invocation-Type", "DryRun"}, 404, ""},
		{"event", path, []string{"X-Amz-Invocation-Type", "Event"}, 202, ""},
		{"unknown type", path, []string{"X-Amz-Invocation-Type", "Maybe"}, 400, ""},
		{"client context", path, []string{"X-Amz-Client-Context", clientContext}, 200, `{"a":1}`},
		{"bad client context", path, []string{"X-Amz-Client-Context", "!"}, 400, ""},
		{"long client context", path, []string{"X-Amz-Client-Context", strings.Repeat("A", 3584)}, 400, ""},
		{"qualifier in the query", path + "?Qualifier=live", nil, 200, "live"},
		{"qualifier in the name", "/2015-03-31/functions/echo:live/invocations", nil, 200, "live"},
		{"two qualifiers", "/2015-03-31/functions/echo:1/invocations?Qualifier=live", nil, 400, ""},
	} {
		w := do(s, "POST", tc.path, n.invoker, "{}", tc.header...)
		if w.Code != tc.status || tc.status == 200 && w.Body.String() != tc.body {
			t.Errorf("%s: %d %q, want %d %q", tc.name, w.Code, w.Body, tc.status, tc.body)
		}
		if w.Header().Get("X-Amzn-RequestId") == "" {
			t.Errorf("%s: no request id", tc.name)
		}
	}
	w := do(s, "POST", path, n.invoker, "{}", "X-Amz-Log-Type", "Tail")
	if w.Header().Get("X-Amz-Log-Result") != base64.StdEncoding.EncodeToString([]byte("tail")) || w.Header().Get("X-Amz-Executed-Version") != "1" {
		t.Errorf("headers %v", w.Header())
	}
}

func TestPooledMemoryIsNotMixedUp(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	_, address, _ := listen(t, n)
	errs := make(chan error)
	const callers = 16
	for c := range callers {
		go func() {
			errs <- func() error {
				for i := range 60 {
					size := []int{0, 1, 100, smallBody, smallBody + 1, 100 << 10}[i%6]
					body := strings.Repeat(string(rune('a'+c)), size)
					var r io.Reader = strings.NewReader(body)
					if i%2 == 1 {
						r = io.MultiReader(r) // hides the length: chunked
					}
					req, err := http.NewRequest("POST", "http://"+address+native, r)
					if err != nil {
						return err
					}
					req.Header.Set("Authorization", "Bearer "+n.invoker)
					resp, err := http.DefaultClient.Do(req)
					if err != nil {
						return err
					}
					got, err := io.ReadAll(resp.Body)
					resp.Body.Close()
					if err != nil || string(got) != body {
						return fmt.Errorf("caller %d: sent %d bytes, got %d, %v", c, size, len(got), err)
					}
				}
				return nil
			}()
		}()
	}
	for range callers {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
}
