package wasmhttp

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"
)

//go:wasmimport covey http
func hostHTTP(request, body string) uint64

//go:wasmimport covey result
func hostResult(to *byte)

// Transport returns a transport that asks the host. It buffers both bodies, and a request
// blocks all goroutines.
func Transport() http.RoundTripper { return transport{} }

type transport struct{}

// RoundTrip implements http.RoundTripper.
func (transport) RoundTrip(req *http.Request) (_ *http.Response, err error) {
	var body []byte
	if req.Body != nil {
		defer req.Body.Close()
		if body, err = io.ReadAll(req.Body); err != nil {
			return nil, fmt.Errorf("read the request body: %w", err)
		}
	}
	headers := http.Header{"Host": {req.Host}}
	maps.Copy(headers, req.Header)
	request := map[string]any{"method": req.Method, "url": req.URL.String(), "headers": headers}
	if deadline, ok := req.Context().Deadline(); ok {
		request["timeoutMs"] = max(time.Until(deadline).Milliseconds(), 1)
	}
	head, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	result := hostHTTP(string(head), string(body))
	reply := make([]byte, uint32(result))
	hostResult(&reply[0])
	head, body, _ = bytes.Cut(reply, []byte("\n"))
	var r struct {
		Status       int
		Headers      http.Header
		ErrorMessage string
	}
	if err := json.Unmarshal(head, &r); err != nil {
		return nil, fmt.Errorf("read the response: %w", err)
	}
	if result>>32 != 0 {
		return nil, errors.New(r.ErrorMessage)
	}
	return &http.Response{
		StatusCode: r.Status, Status: fmt.Sprint(r.Status, " ", http.StatusText(r.Status)), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: r.Headers, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)), Request: req,
	}, nil
}
