// Package aws provides an AWS endpoint inside an instance. It forwards requests from
// AWS clients (boto3 and the JavaScript and Go SDKs) to the node as host calls. The
// node identifies the function by its connection, so it checks no signatures. The
// endpoint requires only the instance's [Secret].
package aws

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// maxRequest caps the request body. The node applies its own limit, 6 MiB by default.
const maxRequest = 64 << 20

// Environment variables read by AWS clients.
const (
	EnvEndpoint = "AWS_ENDPOINT_URL"
	envKey      = "AWS_ACCESS_KEY_ID"
	envSecret   = "AWS_SECRET_ACCESS_KEY"
)

// Secret proves that a request comes from inside the instance. Without a network
// namespace, every process on the machine can connect to the instance's ports.
type Secret string

// NewSecret returns a secret of 128 random bits.
func NewSecret() Secret { return Secret(rand.Text()) }

// Path returns the path prefix that carries the secret.
func (s Secret) Path() string { return "/" + string(s) }

// Admit reports whether r carries the secret, and removes it from r's path. The secret
// is also the access key ID, because queue URLs lack the endpoint's path.
func (s Secret) Admit(r *http.Request) bool {
	if s.begins(strings.TrimPrefix(r.URL.Path, "/")) {
		r.URL.Path = cmp.Or(strings.TrimPrefix(r.URL.Path, s.Path()), "/")
		r.URL.RawPath = strings.TrimPrefix(r.URL.RawPath, s.Path())
		return true
	}
	_, credential, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	return s.begins(credential)
}

// begins reports whether the secret is the first element of path.
func (s Secret) begins(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return subtle.ConstantTimeCompare([]byte(first), []byte(s)) == 1
}

// Environment returns the variables that point AWS clients at address. get reads the
// function's environment. If the function sets its own credentials or endpoint, it is
// targeting the real AWS and Environment returns nil.
func Environment(address string, secret Secret, get func(name string) string) map[string]string {
	if address == "" || get(EnvEndpoint) != "" || get(envKey) != "" {
		return nil
	}
	return map[string]string{
		EnvEndpoint: address, envKey: string(secret), envSecret: "known-by-connection", "AWS_EC2_METADATA_DISABLED": "true",
	}
}

// Response is a response to an AWS client. Header includes Content-Length only for
// HEAD.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Forward sends r to the node on behalf of the call in ctx. It strips prefix, the
// endpoint's mount point, from the path.
func Forward(ctx context.Context, r *http.Request, prefix string) *Response {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxRequest+1))
	switch {
	case err != nil:
		return errorResponse(http.StatusBadRequest, "IncompleteBody", err.Error())
	case len(body) > maxRequest:
		return errorResponse(http.StatusRequestEntityTooLarge, "EntityTooLarge", "the request is too large")
	}
	uri := strings.TrimPrefix(r.URL.RequestURI(), prefix)
	if !strings.HasPrefix(uri, "/") {
		uri = "/" + uri
	}
	request := &frame.HostRequest{Op: frame.OpAWS, Target: r.Method + " " + uri, ContentType: r.Header.Get("Content-Type")}
	for name, values := range r.Header {
		for _, value := range values {
			request.Attributes = append(request.Attributes, frame.Attribute{Name: name, Value: value})
		}
	}
	request.Attributes = append(request.Attributes, frame.Attribute{Name: "Host", Value: r.Host})
	output, result, err := covey.HostCall(ctx, request, body)
	if err != nil {
		status := http.StatusInternalServerError
		if errors.Is(err, covey.ErrNotStarted) {
			status = http.StatusServiceUnavailable // clients retry on 503
		}
		return errorResponse(status, "ServiceUnavailable", err.Error())
	}
	out := &Response{Status: http.StatusOK, Header: http.Header{}, Body: output}
	for _, a := range result.Attributes {
		if a.Name == frame.OptionStatus {
			status, _ := strconv.Atoi(a.Value)
			out.Status = cmp.Or(status, http.StatusBadGateway)
			continue
		}
		// Avoid Header.Add, which would change the case of object metadata names.
		out.Header[a.Name] = append(out.Header[a.Name], a.Value)
	}
	return out
}

// errorResponse builds an error in the JSON format that most clients understand.
func errorResponse(status int, code, message string) *Response {
	body, err := json.Marshal(map[string]string{"__type": code, "message": message})
	if err != nil {
		body = nil // the status code is enough
	}
	return &Response{Status: status, Header: http.Header{"Content-Type": {"application/json"}}, Body: body}
}

// WriteTo sends the response.
func (a *Response) WriteTo(w http.ResponseWriter) {
	for name, values := range a.Header {
		w.Header()[name] = values
	}
	w.WriteHeader(a.Status)
	_, _ = w.Write(a.Body)
}
