package invocation

import (
	"context"
	"errors"
	"net/http"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// isWebApp reports whether every version that the qualifier may select is a web server.
func (in *exchange) isWebApp(view *state.View, qualifier string) bool {
	for _, pick := range []float64{0, 1} { // both versions of a split alias
		if v, err := view.Resolve(in.app, in.name, qualifier, pick); err != nil || !runtimeinfo.Of(v.Config.GetRuntime()).WebServer {
			return false
		}
	}
	return true
}

// forwarded returns the request as the function sees it.
func (in *exchange) forwarded(caller auth.Principal, path string) proxy.Request {
	q := proxy.NewRequest(in.r, path)
	q.Authenticated = caller.ID != ""
	return q
}

// confine keeps a response's cookies from the other apps of a shared site, and a guarded response from shared caches.
func (in *exchange) confine(h http.Header) {
	// A web app knows nothing of the guard, and its framework may call every file public.
	if in.guarded && rest.InvitesCaching(h) {
		rest.KeepPrivate(h)
	}
	if in.shared && (h["Set-Cookie"] != nil || h["Service-Worker-Allowed"] != nil) {
		q := proxy.NewRequest(in.r, in.path)
		proxy.ConfineCookies(h, q.Prefix(), in.path == "")
	}
}

// proxy passes an admitted request to a web app. If it returns an error, the caller has
// yet to respond. The receiver is a copy, which keeps other exchanges off the heap.
func (in exchange) proxy(q proxy.Request, call *plugins.Call) error {
	app := in.s.Control.View().App(in.app)
	v, err := in.route.View.Resolve(in.app, in.name, call.Qualifier, 0)
	compress := err == nil && runtimeinfo.Of(v.Config.GetRuntime()).Compresses
	x := proxy.Exchange{
		Request: q, Call: call, Bodies: in.s.Bodies, Confine: in.confine, Compress: compress,
		Invoke: func(ctx context.Context, call *plugins.Call) (*plugins.Result, error) {
			return in.s.Invoker.InvokeRoute(ctx, call, in.route)
		},
		Describe: func(h http.Header, resp *plugins.Result) { in.describe(h, resp, -1) },
		CheckSize: func(size int) error {
			if err := app.CheckBody(size); err != nil {
				return rest.Error(http.StatusRequestEntityTooLarge, wire.CodeTooLarge, err.Error())
			}
			return nil
		},
	}
	status, err := x.Serve(in.w)
	switch failure, noAnswer := errors.AsType[*plugins.FunctionError](err); {
	case noAnswer:
		return rest.Error(http.StatusBadGateway, wire.CodeUnknownOutcome, failure.Message)
	case errors.Is(err, proxy.ErrTruncated):
		in.count(statusOf(in.r.Context()))
		panic(http.ErrAbortHandler)
	case err == nil:
		in.count(status)
	}
	return err
}
