package invocation

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// These attributes describe an HTTP request. Each header becomes AttributeHeaderPrefix
// plus its lower-case name.
const (
	AttributeMethod       = "http-method"
	AttributePath         = "http-path"
	AttributeQuery        = "http-query"
	AttributeHost         = "http-host"
	AttributeRemote       = "http-remote"
	AttributeHeaderPrefix = "http-header-"
)

// invokeOpenFaaS serves any method on /function/NAME[.APP][/path]. The function
// sees the HTTP request as attributes, and may choose status and headers.
func (s *Handler) invokeOpenFaaS(w http.ResponseWriter, r *http.Request) {
	in := exchange{s: s, w: w, r: r, begin: time.Now(), id: callID(r)}
	defer in.done()
	in.openFaaSName()
	h := w.Header()
	h["X-Call-Id"] = []string{in.id}
	h["X-Start-Time"] = []string{strconv.FormatInt(in.begin.UnixNano(), 10)}
	resp, err := in.callOpenFaaS()
	h["X-Duration-Seconds"] = []string{strconv.FormatFloat(time.Since(in.begin).Seconds(), 'f', 6, 64)}
	if err != nil {
		in.fail(rest.FailureOf(err), err)
		return
	}
	h["X-Served-By"] = []string{"covey"}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	in.respond(resp)
}

// openFaaSName reads the function's name, NAME or NAME.APP.
func (in *exchange) openFaaSName() {
	name, app, ok := strings.Cut(in.r.PathValue("name"), ".")
	if !ok {
		app = string(state.DefaultApp)
	}
	in.app, in.name = state.AppName(app), state.FunctionName(name)
}

// callOpenFaaS authorizes, parses and runs a call.
func (in *exchange) callOpenFaaS() (*plugins.Result, error) {
	caller, err := in.admit()
	if err != nil {
		return nil, err
	}
	req, err := in.newCall(caller)
	if err != nil {
		return nil, err
	}
	req.SetAttributes(HTTPAttributes(in.r, "/"+in.r.PathValue("path")))
	return in.invoke(req)
}

// callID returns the request id, preferring OpenFaaS's X-Call-Id header.
func callID(r *http.Request) string {
	if id := rest.Header(r, "X-Call-Id"); id != "" && wire.ValidRequestID(id) {
		return id
	}
	return rest.RequestID(r)
}

// HTTPAttributes converts an HTTP request to call attributes, with path as its path. It
// omits credentials and reserved headers.
func HTTPAttributes(r *http.Request, path string) map[string]string {
	attributes := map[string]string{
		AttributeMethod: r.Method,
		AttributePath:   path,
		AttributeQuery:  r.URL.RawQuery,
		AttributeHost:   r.Host,
	}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		attributes[AttributeRemote] = host
	}
	for name, values := range r.Header {
		if name == "Authorization" || name == "Proxy-Authorization" || ReservedHeader(name) {
			continue
		}
		attributes[AttributeHeaderPrefix+strings.ToLower(name)] = strings.Join(values, ", ")
	}
	return attributes
}
