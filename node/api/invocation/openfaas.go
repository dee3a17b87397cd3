package invocation

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// invokeOpenFaaS serves any method on /function/NAME[.APP][/path]. The function
// sees the HTTP request as attributes, and may choose status and headers.
func (s *Handler) invokeOpenFaaS(w http.ResponseWriter, r *http.Request) {
	in := exchange{s: s, w: w, r: r, begin: time.Now(), id: callID(r)}
	defer in.done()
	in.openFaaSName()
	in.path = in.openFaaSPath()
	in.shared = true
	h := w.Header()
	h["X-Call-Id"] = []string{in.id}
	h["X-Start-Time"] = []string{strconv.FormatInt(in.begin.UnixNano(), 10)}
	resp, err := in.callOpenFaaS()
	if resp == nil && err == nil {
		return
	}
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
	in.app = state.AppName(app)
	in.name = state.FunctionName(name)
}

// openFaaSPath returns the raw path after the function's name.
func (in *exchange) openFaaSPath() string { return rest.PathAfter(in.r.URL, 2) }

// callOpenFaaS authorizes, parses and runs a call. It returns no result if a web app has
// already responded.
func (in *exchange) callOpenFaaS() (*plugins.Result, error) {
	caller, err := in.admit()
	if err != nil {
		return nil, err
	}
	web := in.isWebApp(in.viewWithFunction(), "")
	in.streamBody = web && !proxy.Buffered(in.r)
	req, err := in.newCall(caller)
	if err != nil {
		return nil, err
	}
	q := in.forwarded(caller, in.path)
	if web {
		return nil, in.proxy(q, req)
	}
	req.Attributes = q.Attributes()
	return in.invoke(req)
}

// callID returns the request id, preferring OpenFaaS's X-Call-Id header.
func callID(r *http.Request) string {
	if id := rest.Header(r, "X-Call-Id"); id != "" && wire.ValidRequestID(id) {
		return id
	}
	return rest.RequestID(r)
}
