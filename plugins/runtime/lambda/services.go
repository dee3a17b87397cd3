package lambda

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strconv"

	"github.com/covey-dev/covey/plugins/runtime/aws"
)

// serveAWS forwards a request from an AWS client to the node; AWS_ENDPOINT_URL shares
// the Runtime API's address. It reports whether the connection is still usable.
func (h *host) serveAWS(c *conn, r *http.Request) bool {
	call := h.deepest()
	if call == nil {
		return c.refuse(&apiError{503, "ServiceUnavailable", "AWS requests are allowed only while an invocation is running"})
	}
	a := aws.Forward(call.ctx, r, "")
	response := http.Response{
		StatusCode: a.Status, ProtoMajor: 1, ProtoMinor: 1, Header: a.Header, Request: r,
		Body: io.NopCloser(bytes.NewReader(a.Body)), ContentLength: int64(len(a.Body)),
	}
	if r.Method == http.MethodHead { // Report the length of the omitted body.
		response.ContentLength, _ = strconv.ParseInt(a.Header.Get("Content-Length"), 10, 64)
	}
	out := bufio.NewWriter(c)
	return response.Write(out) == nil && out.Flush() == nil
}

// deepest returns the most deeply nested running call. AWS requests are attributed to
// it because clients do not identify their call.
func (h *host) deepest() (found *call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.running {
		if found == nil || c.Depth > found.Depth {
			found = c
		}
	}
	return found
}
