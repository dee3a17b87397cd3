package wasm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

// maxHTTPResponse limits a response body, which the runtime and the module both hold.
const maxHTTPResponse = 32 << 20

// http performs one request for the module. This process is inside the sandbox, so the
// function's network list applies.
func (c *call) http(head, body []byte) ([]byte, error) {
	var q struct {
		Method    string      `json:"method"`
		URL       string      `json:"url"`
		Headers   http.Header `json:"headers"`
		TimeoutMS int64       `json:"timeoutMs"`
	}
	if err := json.Unmarshal(head, &q); err != nil {
		return nil, fmt.Errorf("invalid request (see plugins/runtime/wasm): %w", err)
	}
	ctx := c.ctx
	if q.TimeoutMS > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(q.TimeoutMS)*time.Millisecond)
		defer cancel()
	}
	req, err := http.NewRequestWithContext(ctx, q.Method, q.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	for name, values := range q.Headers {
		req.Header[http.CanonicalHeaderKey(name)] = values
	}
	req.Host = req.Header.Get("Host")
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var reply bytes.Buffer
	if err := json.NewEncoder(&reply).Encode(map[string]any{"status": resp.StatusCode, "headers": resp.Header}); err != nil {
		return nil, err
	}
	n, err := reply.ReadFrom(io.LimitReader(resp.Body, maxHTTPResponse+1))
	if n > maxHTTPResponse {
		return nil, fmt.Errorf("the response exceeds %d MiB; request it in ranges", maxHTTPResponse>>20)
	}
	return reply.Bytes(), err
}
