// Package aws holds what the AWS-compatible services share: the wire protocols, error
// codes, and dispatch between services and operations.
//
// Each service is a subpackage that implements an interface generated from Amazon's model;
// package gen explains how to add one. S3 and Lambda's Invoke stream their bodies, so they
// have handlers of their own.
package aws

import (
	"cmp"
	"io"
	"net/http"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// Mux maps the signing name of each AWS service to its handler, which authenticates the
// request.
type Mux map[string]http.Handler

// maxSniffed is how much of a refused request is searched for the operation's name.
const maxSniffed = 256 << 10

// Unsupported refuses a request in its own protocol, with a status that clients do not
// retry. It reveals nothing, so it needs no authentication.
func Unsupported(w http.ResponseWriter, r *http.Request) {
	p := protocolOf(r)
	var head []byte
	if p == query {
		head, _ = budget.ReadAll(r.Context(), io.LimitReader(r.Body, maxSniffed)) // the name is optional
	}
	// AWS's clients send the whole body before they read the response.
	_, _ = io.CopyN(io.Discard, r.Body, maxBody)
	p.fail(w, r, rest.NewID(), unsupported(cmp.Or(sigv4.Service(r), "AWS"), p.operation(r, head), ""))
}

// Deny refuses a request to any service with AccessDenied, in the request's own protocol.
func Deny(w http.ResponseWriter, r *http.Request, message string) {
	if r.Header.Get("Expect") == "" {
		_, _ = io.CopyN(io.Discard, r.Body, maxBody) // see Unsupported
	}
	if service := sigv4.Service(r); service != sigv4.ServiceS3 && service != "" { // only S3 has version 2 signatures
		protocolOf(r).fail(w, r, rest.NewID(), ErrDenied.New("%s", message))
		return
	}
	restXML.write(w, rest.NewID(), ErrDenied.Status, []byte("<Error>"+element("Code", ErrDenied.Query)+element("Message", message)+"</Error>"))
}
