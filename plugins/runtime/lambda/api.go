package lambda

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	apiVersion = "2018-06-01"
	accepted   = `{"status":"OK"}` + "\n"
	// maxError limits how much of an error body is read.
	maxError = 1 << 20
	// defaultMaxOutput is Lambda's limit. It applies if the node sets none.
	defaultMaxOutput = 6<<20 + 100
	// exitWait is how long to wait after a truncated response to see whether the
	// program crashed.
	exitWait = 250 * time.Millisecond

	headerErrorType    = "Lambda-Runtime-Function-Error-Type"
	headerErrorBody    = "Lambda-Runtime-Function-Error-Body"
	headerResponseMode = "Lambda-Runtime-Function-Response-Mode"
)

// emptyEvent replaces an empty payload, because Lambda events must be JSON.
var emptyEvent = []byte("{}")

// apiError is an error response in the Runtime API's format.
type apiError struct {
	status  int
	typ     string
	message string
}

// refuse sends an error response and reports whether the connection is still usable.
func (c *conn) refuse(e *apiError) bool {
	body, _ := json.Marshal(map[string]string{"errorMessage": e.message, "errorType": e.typ}) // strings always encode
	return c.respond(e.status, string(body)+"\n")
}

// route serves one request and reports whether the connection is still usable.
func (h *host) route(c *conn, r *http.Request) bool {
	if c.foreign {
		c.refuse(&apiError{403, "AccessDenied", "only processes in the instance's session may connect"})
		return false
	}
	path, ok := strings.CutPrefix(r.URL.Path, "/"+apiVersion+"/")
	if !ok {
		return c.refuse(&apiError{404, "NotFound", "no such route: " + path})
	}
	want := http.MethodPost
	var serve func() bool
	switch path {
	case "ping":
		want = http.MethodGet
		serve = func() bool { return c.respond(http.StatusOK, "pong") }
	case "runtime/invocation/next":
		want = http.MethodGet
		serve = func() bool { return h.serveNext(c) }
	case "runtime/init/error":
		serve = func() bool { return h.serveInitError(c, r) }
	default:
		rest, ok := strings.CutPrefix(path, "runtime/invocation/")
		id, verb, found := cutLast(rest, '/')
		switch {
		case ok && found && verb == "response":
			serve = func() bool { return h.serveResponse(c, r, id) }
		case ok && found && verb == "error":
			serve = func() bool { return h.serveError(c, r, id) }
		default:
			return c.refuse(&apiError{404, "NotFound", "no such route: " + path})
		}
	}
	if r.Method != want {
		return c.refuse(&apiError{405, "MethodNotAllowed", path + " takes " + want})
	}
	return serve()
}

// serveNext waits for an event while watching for the connection to close. A pipelined
// request is not read until the poll completes.
func (h *host) serveNext(c *conn) bool {
	p, refused := h.poll(c)
	if refused != nil {
		return c.refuse(refused)
	}
	if _, err := c.in.Peek(1); err != nil {
		h.removePoll(p)
		return false
	}
	<-p.done
	return true
}

// serveInitError receives the program's initialisation error.
func (h *host) serveInitError(c *conn, r *http.Request) bool {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxError))
	if err != nil {
		return false
	}
	if refused := h.initFailed(failureOf(r.Header.Get(headerErrorType), body)); refused != nil {
		return c.refuse(refused)
	}
	return c.respond(http.StatusAccepted, accepted)
}

// serveError receives a call's error.
func (h *host) serveError(c *conn, r *http.Request, id string) bool {
	call, refused := h.beginResponse(id)
	if refused != nil {
		return c.refuse(refused)
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxError))
	if err != nil {
		h.failTruncated(call, err)
		return false
	}
	h.complete(call, result{err: failureOf(r.Header.Get(headerErrorType), body)})
	return c.respond(http.StatusAccepted, accepted)
}

// serveResponse receives a call's response.
func (h *host) serveResponse(c *conn, r *http.Request, id string) bool {
	mode := r.Header.Get(headerResponseMode)
	streaming := strings.EqualFold(mode, "streaming")
	if mode != "" && !streaming && !strings.EqualFold(mode, "buffered") {
		return c.refuse(&apiError{400, "InvalidFunctionResponseMode", "the response mode " + mode + " is unknown"})
	}
	call, refused := h.beginResponse(id)
	if refused != nil {
		return c.refuse(refused)
	}
	// AWS's Go client names no mode, and sends every response in chunks, so the route decides.
	wanted := call.Attributes[asserted.Streaming] != "" || hasPrelude(r)
	if streaming || mode == "" && wanted {
		return h.serveStream(c, r, call)
	}
	limit := cmp.Or(runtimesdk.MaxOutput(call.ctx), defaultMaxOutput)
	body, err := readBody(r, limit)
	switch {
	case errors.Is(err, errTooLarge):
		message := fmt.Sprintf("Exceeded maximum allowed payload size (%d bytes).", limit)
		h.complete(call, result{err: &covey.Error{Type: frame.ErrorResponseTooLarge, Message: frame.ExceedsLimit(limit)}})
		return c.refuse(&apiError{413, "RequestEntityTooLarge", message})
	case err != nil:
		h.failTruncated(call, err)
		return false
	}
	if failure := trailerError(r); failure != nil {
		h.complete(call, result{err: failure})
		return c.respond(http.StatusAccepted, accepted)
	}
	if t := r.Header.Get("Content-Type"); t != "" {
		covey.SetContentType(call.ctx, t)
	}
	h.complete(call, result{body: body})
	return c.acknowledge()
}

// failTruncated fails a call whose response was cut short. It waits first, because if
// the program crashed, the instance's exit gives a more useful error.
func (h *host) failTruncated(call *call, err error) {
	// Do not block: the exit handler waits for this connection to close.
	time.AfterFunc(exitWait, func() {
		h.complete(call, result{err: &covey.Error{
			Type: "Runtime.TruncatedResponse", Message: "the function's response was truncated: " + err.Error(), Unhandled: true,
		}})
	})
}

var errTooLarge = errors.New("too large")

// readBody reads a request body of at most limit bytes.
func readBody(r *http.Request, limit int64) ([]byte, error) {
	if r.ContentLength > limit {
		return nil, errTooLarge
	}
	if r.ContentLength >= 0 {
		body := make([]byte, r.ContentLength)
		_, err := io.ReadFull(r.Body, body)
		return body, err
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, limit+1))
	if err == nil && int64(len(body)) > limit {
		return nil, errTooLarge
	}
	return body, err
}

func cutLast(s string, sep byte) (before, after string, found bool) {
	i := strings.LastIndexByte(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+1:], true
}

// failureOf parses an error reported by a runtime interface client. typ is the value of
// the error type header.
//
// Lambda does not distinguish handled from unhandled errors, so an error with a stack
// trace counts as unhandled. The Go and Rust clients send one only for panics; other
// clients send one for every exception.
func failureOf(typ string, body []byte) *covey.Error {
	var described struct {
		Message    string          `json:"errorMessage"`
		Type       string          `json:"errorType"`
		StackTrace json.RawMessage `json:"stackTrace"`
		Trace      json.RawMessage `json:"trace"` // AWS's client for Node.js
	}
	e := &covey.Error{Type: cmp.Or(typ, "Error"), Message: string(body)}
	if json.Unmarshal(body, &described) == nil {
		e.Type = cmp.Or(described.Type, e.Type)
		e.Message = described.Message
		e.Stack = cmp.Or(stack(described.StackTrace), stack(described.Trace))
	}
	e.Unhandled = e.Stack != "" || strings.HasPrefix(e.Type, "Runtime.") || strings.HasPrefix(e.Type, "Sandbox.")
	return e
}

// stack formats a stack trace sent as a string, a list of strings or a list of frames.
func stack(raw json.RawMessage) string {
	var text string
	if json.Unmarshal(raw, &text) == nil {
		return text
	}
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil {
		return string(raw)
	}
	lines := make([]string, 0, len(list))
	for _, item := range list {
		var line string
		var frame struct {
			Path  string `json:"path"`
			Line  int    `json:"line"`
			Label string `json:"label"`
		}
		switch {
		case json.Unmarshal(item, &line) == nil:
			lines = append(lines, strings.TrimSuffix(line, "\n"))
		case json.Unmarshal(item, &frame) == nil:
			lines = append(lines, fmt.Sprintf("%s\n\t%s:%d", frame.Label, frame.Path, frame.Line))
		default:
			lines = append(lines, string(item))
		}
	}
	return strings.Join(lines, "\n")
}
