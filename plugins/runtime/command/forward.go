package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// Attributes that the node uses to describe an HTTP request.
const (
	attributeMethod       = "http-method"
	attributePath         = "http-path"
	attributeQuery        = "http-query"
	attributeHost         = "http-host"
	attributeRemote       = "http-remote"
	attributeHeaderPrefix = "http-header-"
)

const (
	// headerErrorType, as a header or trailer, marks a response as a function error.
	headerErrorType = "X-Covey-Error-Type"
	// headerUnhandled is "true" if the function did not handle the error.
	headerUnhandled = "X-Covey-Error-Unhandled"
	// maxErrorBody limits how much of the body is used as the error message.
	maxErrorBody = 64 << 10
)

// handle sends one call to the server.
func (s *server) handle(ctx context.Context, payload []byte, w io.Writer) ([]byte, error) {
	i := covey.FromContext(ctx)
	done := s.host.api.register(ctx, i.RequestID)
	defer done()
	defer s.output.catchUp()
	defer func() { used, peak := s.usage(); covey.AddUsage(ctx, used, peak) }()
	request, err := s.request(ctx, &i, payload)
	if err != nil {
		return nil, covey.Errorf("BadRequest", "build request: %v", err)
	}
	response, err := s.client.Do(request)
	if err != nil {
		return nil, s.transportError(ctx, err)
	}
	defer response.Body.Close()
	if response.Header.Get(headerErrorType) != "" {
		return nil, s.functionError(ctx, response)
	}
	covey.SetStatus(ctx, response.StatusCode)
	covey.SetContentType(ctx, response.Header.Get("Content-Type"))
	for name, values := range response.Header {
		if name != "Content-Type" && !isHopByHop(name) {
			for _, value := range values {
				covey.SetAttribute(ctx, name, value)
			}
		}
	}
	if response.ContentLength < 0 {
		return nil, s.stream(ctx, response, w)
	}
	return s.readBody(ctx, response)
}

// request rebuilds the call's original HTTP request. Other calls become POST /.
func (s *server) request(ctx context.Context, i *covey.Invocation, payload []byte) (*http.Request, error) {
	method, path, others := i.Attributes[attributeMethod], i.Attributes[attributePath], map[string]string{}
	if method == "" {
		method = http.MethodPost
	}
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	request, err := http.NewRequestWithContext(ctx, method, s.base, bytes.NewReader(payload))
	if err != nil {
		return nil, err
	}
	request.URL.Path = path // already decoded
	request.URL.RawQuery = i.Attributes[attributeQuery]
	for name, value := range i.Attributes {
		header, ok := strings.CutPrefix(name, attributeHeaderPrefix)
		switch {
		case ok && !isHopByHop(http.CanonicalHeaderKey(header)):
			request.Header.Set(header, value)
		case name == attributeHost:
			request.Host = value
		case name == attributeRemote:
			request.Header.Set("X-Forwarded-For", value)
		case !ok && name != attributeMethod && name != attributePath && name != attributeQuery:
			others[name] = value
		}
	}
	if request.Header.Get("User-Agent") == "" {
		request.Header.Set("User-Agent", "") // suppress net/http's default
	}
	setInvocationHeaders(request.Header, i, others)
	return request, nil
}

// setInvocationHeaders adds the call's metadata to h, after removing any X-Covey-
// headers that the caller sent.
func setInvocationHeaders(h http.Header, i *covey.Invocation, attributes map[string]string) {
	for name := range h {
		if strings.HasPrefix(name, "X-Covey-") {
			h.Del(name)
		}
	}
	set := func(name, value string) {
		if value != "" {
			h.Set(name, value)
		}
	}
	set("Content-Type", i.ContentType)
	set("Traceparent", i.Trace)
	set(headerRequestID, i.RequestID)
	set("X-Covey-Attempt", strconv.Itoa(i.Attempt))
	set("X-Covey-App", i.App)
	set("X-Covey-Function", i.Function)
	set("X-Covey-Version", strconv.FormatUint(i.Version, 10))
	set("X-Covey-Node", i.Node)
	if i.Depth > 0 {
		set("X-Covey-Depth", strconv.Itoa(i.Depth))
	}
	if !i.Deadline.IsZero() {
		set("X-Covey-Deadline-Ms", strconv.FormatInt(i.Deadline.UnixMilli(), 10))
	}
	if len(attributes) > 0 {
		// Encoding strings cannot fail. The result has no newlines, so it is valid in a
		// header.
		all, _ := json.Marshal(attributes)
		set("X-Covey-Attributes", string(all))
	}
}

// isHopByHop reports whether a header applies to a single connection.
func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer",
		"Transfer-Encoding", "Upgrade", "Content-Length":
		return true
	}
	return false
}

// readBody reads a response body of known length.
func (s *server) readBody(ctx context.Context, response *http.Response) ([]byte, error) {
	size := response.ContentLength
	if limit := covey.MaxOutput(ctx); limit > 0 && size > limit {
		return nil, covey.Errorf("ResponseTooLarge", "output is %d bytes, limit is %d; omit Content-Length to stream it", size, limit)
	}
	if response.Request.Method == http.MethodHead {
		size = 0
	}
	output := make([]byte, size)
	if _, err := io.ReadFull(response.Body, output); err != nil {
		return nil, s.transportError(ctx, err)
	}
	return output, nil
}

// stream copies the response body to w as it arrives.
func (s *server) stream(ctx context.Context, response *http.Response, w io.Writer) error {
	b, _ := buffers.Get().(*[]byte)
	defer buffers.Put(b)
	for {
		n, err := response.Body.Read(*b)
		if n > 0 {
			if _, werr := w.Write((*b)[:n]); werr != nil {
				return werr
			}
		}
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF):
			return s.transportError(ctx, err)
		case response.Trailer.Get(headerErrorType) != "":
			return &covey.Error{
				Type: response.Trailer.Get(headerErrorType), Message: response.Trailer.Get("X-Covey-Error-Message"),
				Unhandled: response.Trailer.Get(headerUnhandled) == "true",
			}
		default:
			return nil
		}
	}
}

// functionError converts an error response to an error. A JSON body uses the same
// fields as [stdio.Stderr.Failure].
func (s *server) functionError(ctx context.Context, response *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(response.Body, maxErrorBody))
	if err != nil {
		return s.transportError(ctx, err)
	}
	failure := &covey.Error{
		Type: response.Header.Get(headerErrorType), Message: strings.TrimSpace(string(body)),
		Unhandled: response.Header.Get(headerUnhandled) == "true",
	}
	var fields struct {
		Message string `json:"errorMessage"`
		Stack   string `json:"stackTrace"`
	}
	if json.Unmarshal(body, &fields) == nil && fields.Message != "" {
		failure.Message, failure.Stack = fields.Message, fields.Stack
	}
	return failure
}

// transportError returns the error for a missing or truncated response. If the server
// has died, this process exits instead and the node reports the crash.
func (s *server) transportError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return stdio.Expired(ctx)
	}
	select {
	case <-s.dead:
		select {} // [server.exitWithServer] exits the process.
	case <-time.After(exitWait):
	}
	return s.output.failure("NoAnswer", fmt.Sprintf("the server aborted the request (%v)", err))
}
