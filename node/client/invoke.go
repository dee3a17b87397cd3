package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/covey-dev/covey/node/client/wire"
)

// Call is one invocation.
type Call struct {
	// App and Function name the function; an empty App means "default".
	App, Function string
	// Qualifier is a version number, an alias or "$LATEST"; empty means "live".
	Qualifier string
	// Body is the event.
	Body []byte
	// Open, if set, replaces Body with Size bytes that are streamed. It is called for each attempt.
	Open func() (io.ReadCloser, error)
	Size int64
	// ContentType of the body; default "application/json".
	ContentType string
	// RequestID is generated if empty. See [wire.ValidRequestID].
	RequestID string
	// Key groups related calls. See [wire.HeaderKey].
	Key string
	// Execution names the execution that a durable function starts. The default is the request ID.
	Execution string
	// Trace is a W3C traceparent.
	Trace string
	// Attributes is metadata for the function. Names may contain letters, digits and
	// hyphens, and arrive in lower case.
	Attributes map[string]string
	// Logs requests the tail of the call's log.
	Logs bool
}

// Reply is a function's response.
type Reply struct {
	RequestID   string
	Body        []byte
	ContentType string
	// Status is the HTTP status, which a function may choose.
	Status int
	// Version ("app/name:3") and Node identify the code that ran and where. Cold is set
	// after a cold start.
	Version, Node string
	Cold          bool
	// Timing is the Server-Timing header.
	Timing string
	// Logs is the tail of the call's log, if requested.
	Logs []byte
}

// Invoke calls a function and returns its buffered response, retrying as the package
// documentation describes. It fails with [*Error], which matches [ErrFunction] if the
// function failed, or with [*UnknownOutcomeError], [*UnreachableError] or the context's
// error.
func (c *Client) Invoke(ctx context.Context, call *Call) (*Reply, error) {
	var reply *Reply
	err := c.do(ctx, c.invocation(call), func(resp *http.Response) error {
		body, err := readBody(resp)
		if err != nil {
			return err
		}
		reply = newReply(resp)
		reply.Body = body
		return nil
	})
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// InvokeTo calls a function and streams its response to w. It does not retry once it
// has written to w. Reply.Body is nil.
func (c *Client) InvokeTo(ctx context.Context, call *Call, w io.Writer) (*Reply, error) {
	var reply *Reply
	err := c.do(ctx, c.invocation(call), func(resp *http.Response) error {
		reply = newReply(resp)
		n, err := download(w, resp)
		if err != nil && n > 0 {
			return &callerError{err: &UnknownOutcomeError{RequestID: reply.RequestID, Err: fmt.Errorf("response truncated after %d bytes: %w", n, err)}}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// confirmAbove is the size above which a payload waits until the node asks for it. A node that refuses a
// call closes the connection, and a client that is still sending would see only a broken pipe.
const confirmAbove = 1 << 20

// invocation builds the request for a call.
func (c *Client) invocation(call *Call) *request {
	req := &request{
		method: http.MethodPost, id: call.RequestID, invocation: true, header: http.Header{},
		path: functionPath(cmp.Or(call.App, "default"), call.Function, "invocations"),
		body: func() (io.Reader, error) { return bytes.NewReader(call.Body), nil }, size: int64(len(call.Body)),
	}
	if call.Open != nil && call.Size != 0 {
		req.body = func() (io.Reader, error) {
			body, err := call.Open() // the transport closes it
			if err != nil {
				return nil, &callerError{err: err}
			}
			return body, nil
		}
		req.size = call.Size
	}
	if req.size > confirmAbove {
		req.header.Set("Expect", "100-continue")
	}
	if call.Qualifier != "" {
		req.path += "?qualifier=" + url.QueryEscape(call.Qualifier)
	}
	req.header.Set("Content-Type", cmp.Or(call.ContentType, "application/json"))
	setString(req.header, "Traceparent", call.Trace)
	setString(req.header, wire.HeaderKey, call.Key)
	setString(req.header, wire.HeaderExecution, call.Execution)
	if call.Logs {
		req.header.Set(wire.HeaderLog, "tail")
	}
	for k, v := range call.Attributes {
		req.header.Set(wire.HeaderAttributePrefix+k, v)
	}
	return req
}

func readBody(resp *http.Response) (body []byte, err error) {
	if n := resp.ContentLength; n >= 0 && n <= 64<<20 {
		body = make([]byte, n)
		_, err = io.ReadFull(resp.Body, body)
	} else {
		body, err = io.ReadAll(resp.Body)
	}
	if err != nil {
		return nil, err
	}
	return body, checkLength(resp, int64(len(body)))
}

// newReply builds a Reply from the response headers.
func newReply(resp *http.Response) *Reply {
	h := resp.Header
	reply := &Reply{
		RequestID: h.Get(wire.HeaderRequestID), ContentType: h.Get("Content-Type"), Status: resp.StatusCode,
		Version: h.Get(wire.HeaderVersion), Node: h.Get(wire.HeaderNode),
		Cold: h.Get(wire.HeaderStart) == "cold", Timing: h.Get("Server-Timing"),
	}
	if text := h.Get(wire.HeaderLog); text != "" {
		if logs, err := base64.StdEncoding.DecodeString(text); err == nil {
			reply.Logs = logs
		}
	}
	return reply
}
