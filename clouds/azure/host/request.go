package host

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/httptext"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	// probePath is where the node asks whether the instance hangs, after a call has timed out.
	probePath = "/.well-known/covey-probe"
	// requestIDHeader is set by the node, which removes a client's.
	requestIDHeader = "X-Covey-Request-Id"
	// authorizerHeader is too, with what the route's authorizer has found.
	authorizerHeader = "X-Covey-Authorizer"
)

// ServeHTTP serves a route's request. The function that the path selects is the one whose key it checks.
func (h *host) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// A handler goes on if its client disconnects, so its outputs must be stored too.
	call := covey.Invocation{RequestID: r.Header.Get(requestIDHeader), Trace: r.Header.Get("Traceparent")}
	ctx, cancel := context.WithTimeout(runtimesdk.WithInvocation(h.instance, call), h.setup.Timeout)
	defer cancel()
	if r.Method == http.MethodOptions && r.URL.Path == probePath && call.RequestID == "" {
		if !h.worker.healthy(ctx) {
			<-r.Context().Done() // the node takes silence for a hang, and closes the connection
		}
		return
	}
	h.serve(ctx, w, r)
}

func (h *host) serve(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	f, params := find(h.routes, r.Method, rawPath(r.URL))
	switch {
	case f == nil, f.Disabled:
		w.WriteHeader(http.StatusNotFound)
		return
	case !h.admit(f, r):
		w.WriteHeader(http.StatusUnauthorized)
		return
	case len(f.Problems) > 0:
		h.log.ErrorContext(ctx, f.problem())
		w.WriteHeader(http.StatusNotImplemented)
		return
	}
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool { return isReserved(name) && name != authorizerHeader })
	if scheme := r.Header.Get("X-Forwarded-Proto"); scheme != "http" && scheme != "https" { // it becomes part of the URL
		r.Header.Del("X-Forwarded-Proto")
	}
	in := &invocation{Function: f, id: newGUID()}
	request := describeRequest(r, params)
	in.trigger.HTTP = request
	in.values = func() bindingData { return request.values(f.route) }
	var err error
	if h.streams != nil {
		err = h.stream(ctx, w, r, in)
	} else {
		err = h.exchange(ctx, w, r, in)
	}
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	} else if errors.Is(ctx.Err(), context.DeadlineExceeded) && err != nil {
		// The node times out too. It must not get an answer first, or it would not ask whether the instance hangs.
		h.logFailure(ctx, f, err)
		awaitClose(r)
		w.WriteHeader(http.StatusGatewayTimeout)
	} else if err != nil {
		h.logFailure(ctx, f, err)
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// reservedHeaders are the prefixes of those that apps believe, because only the platform sets them. In
// X-ARR-ClientCert, Azure vouches that the client has a certificate's private key.
var reservedHeaders = []string{"x-ms-client-principal", "x-ms-token-", "x-arr-", "x-covey-"}

func isReserved(header string) bool {
	like := strings.ToLower(strings.ReplaceAll(header, "_", "-"))
	return slices.ContainsFunc(reservedHeaders, func(prefix string) bool { return strings.HasPrefix(like, prefix) })
}

// closeWait bounds awaitClose.
const closeWait = time.Second

func awaitClose(r *http.Request) {
	select {
	case <-r.Context().Done():
	case <-time.After(closeWait):
	}
}

// rawPath returns the path as the client has spelled it. EscapedPath would decode %2F in one that has an unusual character.
func rawPath(u *url.URL) string { return cmp.Or(u.RawPath, u.EscapedPath()) }

// admit checks a request's key. It removes a key from the query, because functions often log their URL.
func (h *host) admit(f *Function, r *http.Request) bool {
	if f.Trigger().AuthLevel == Anonymous {
		return true
	}
	if given := r.Header.Get("X-Functions-Key"); given != "" {
		return h.keys.open(f, given)
	}
	pairs := strings.Split(r.URL.RawQuery, "&")
	i := slices.IndexFunc(pairs, func(pair string) bool { return strings.HasPrefix(pair, "code=") })
	if i < 0 {
		return false
	}
	given, err := url.PathUnescape(strings.TrimPrefix(pairs[i], "code=")) // older keys have plus signs
	r.URL.RawQuery = strings.Join(slices.Delete(pairs, i, i+1), "&")
	return err == nil && h.keys.open(f, given)
}

// describeRequest converts all of a request but its body.
func describeRequest(r *http.Request, params map[string]string) *httpData {
	d := &httpData{Method: r.Method, Params: params, Headers: make(map[string]string, len(r.Header)+1), Query: map[string]string{}}
	d.URL = cmp.Or(r.Header.Get("X-Forwarded-Proto"), "http") + "://" + r.Host + r.URL.RequestURI()
	for name, values := range r.Header {
		separator := ","
		if name == "Cookie" {
			separator = "; "
		}
		d.Headers[strings.ToLower(name)] = httptext.UTF8(strings.Join(values, separator))
	}
	d.Headers["host"] = r.Host
	for name, values := range httptext.Query(r.URL.RawQuery) {
		d.Query[name] = strings.Join(values, ",")
	}
	return d
}

// values returns what the expressions of a request's bindings can name. The route's parameters win, because they have been checked.
func (d *httpData) values(of route) bindingData {
	query, absent := anyValues(d.Query), map[string]any{}
	for _, s := range of.segments {
		for _, p := range s.parameters {
			absent[p.name] = nil
		}
	}
	return bindingData{objectOf(d.Body.Bytes), query, {"Query": query, "Headers": anyValues(d.Headers)}, absent, anyValues(d.Params)}
}

func anyValues(texts map[string]string) map[string]any {
	all := make(map[string]any, len(texts))
	for name, text := range texts {
		all[name] = text
	}
	return all
}

// maxRequest bounds a body that is not streamed. Its copies and their garbage, in the host and the worker,
// take about 16 times its size, and may have half of the instance's memory.
func (h *host) maxRequest() int64 {
	return min(cmp.Or(int64(h.setup.Memory)/32, maxBody), maxBody)
}

// exchange runs a function with a request's whole body, and writes its response.
func (h *host) exchange(ctx context.Context, w http.ResponseWriter, r *http.Request, in *invocation) error {
	if r.ContentLength != 0 {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, h.maxRequest()))
		if err != nil {
			return err
		}
		in.trigger.HTTP.Body = binaryData(body)
	}
	if h.worker.legacy { // only that model shows a request's metadata
		in.metadata = in.values().merged()
	}
	response, err := h.run(ctx, in)
	if err != nil {
		return err
	}
	return respond(w, response)
}

// directCall is the payload by which a call that has no route describes a request.
type directCall struct {
	Method, Path string
	Headers      map[string]string
	Body         json.RawMessage
}

// serveCall serves a direct call as a request, which needs the same keys as any other.
func (h *host) serveCall(ctx context.Context, payload []byte) ([]byte, error) {
	call := covey.FromContext(ctx)
	var d directCall
	if method := call.Attributes[asserted.Method]; method != "" {
		d = directCall{Method: method, Path: "/" + strings.TrimPrefix(call.Attributes[asserted.Path], "/"), Headers: map[string]string{"Content-Type": call.ContentType}}
		d.Path = strings.TrimSuffix(d.Path+"?"+call.Attributes[asserted.Query], "?")
		for name, value := range call.Attributes {
			if name, ok := strings.CutPrefix(name, asserted.HeaderPrefix); ok {
				d.Headers[name] = value
			}
		}
	} else if json.Unmarshal(payload, &d) != nil || !strings.HasPrefix(d.Path, "/") {
		d = directCall{Method: http.MethodPost, Path: "/", Headers: map[string]string{"Content-Type": call.ContentType}}
	} else if payload = d.Body; payload != nil {
		d.Method = cmp.Or(d.Method, http.MethodPost)
		var text string
		if json.Unmarshal(payload, &text) == nil {
			payload = []byte(text)
		}
	}
	r, err := http.NewRequestWithContext(ctx, strings.ToUpper(d.Method), "http://localhost"+d.Path, bytes.NewReader(payload))
	if err != nil {
		return nil, covey.Errorf("BadRequest", "%v", err)
	}
	for name, value := range d.Headers {
		r.Header.Set(name, value)
	}
	r.Header.Del(authorizerHeader)
	if f, _ := find(h.routes, r.Method, rawPath(r.URL)); f == nil && call.Attributes[asserted.Method] == "" {
		return nil, covey.Errorf("NoRoute", `no function serves %s %s; describe a request, as in {"method": "GET", "path": "/api/NAME"}, `+
			"or send an event to the source of a function's trigger", r.Method, r.URL.Path)
	}
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	h.serve(ctx, w, r)
	if failed := w.status >= http.StatusBadRequest; failed && call.Attributes[asserted.Method] == "" {
		return nil, covey.Errorf("HTTP"+textOf(w.status), "%.1000s", cmp.Or(w.body.String(), http.StatusText(w.status)))
	}
	covey.SetStatus(ctx, w.status)
	covey.SetContentType(ctx, w.header.Get("Content-Type"))
	return w.body.Bytes(), nil
}

// recorder keeps the response to a direct call.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (r *recorder) Header() http.Header { return r.header }

func (r *recorder) WriteHeader(status int) { r.status = status }

func (r *recorder) Write(p []byte) (int, error) {
	if r.body.Len() > maxBody {
		return 0, io.ErrShortBuffer
	}
	return r.body.Write(p)
}
