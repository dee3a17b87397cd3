package command

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"

	"github.com/covey-dev/covey/plugins/runtime/loopback"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

const (
	// headerRequestID identifies the call that a request belongs to.
	headerRequestID = "X-Covey-Request-Id"
	// maxHostInput caps the payload of a host call. The node applies its own limit too.
	maxHostInput = 64 << 20
	// anyCall registers the context for all requests of a web server. Only the node knows
	// its calls, and applies the recursion limit.
	anyCall = "any call"
)

// api is a loopback HTTP server that makes host calls for the program. COVEY_API holds
// its URL. For the exec runtime, the URL identifies the call. A web server may identify
// it with the X-Covey-Request-Id header.
//
//	POST $COVEY_API/invoke/NAME[:QUALIFIER]
//
// invokes another function of the same app within the call's deadline. It returns:
//   - 200 with the function's output
//   - 502 with {"errorType", "errorMessage", "stackTrace", "unhandled"} if the function
//     failed
//   - 503 with the same fields if the function did not start, so a retry is safe
//   - 400 if the request does not belong to a running call
//
// The URL contains a secret. Requests without it, or from another instance, get 403.
type api struct {
	listener net.Listener
	secret   string // the first element of every path

	mu    sync.Mutex
	calls map[string]*apiCall // by request id
}

// apiCall is a running call. If two attempts overlap, the later replaces the earlier.
type apiCall struct{ ctx context.Context }

// peerKey is the context key of a function that checks where a connection comes from.
type peerKey struct{}

func startAPI() *api {
	a := &api{secret: "/" + rand.Text(), calls: make(map[string]*apiCall)}
	if err := a.listen(); err != nil {
		// Most functions make no host calls, so continue without COVEY_API.
		fmt.Fprintln(os.Stderr, "covey: listen for host calls:", err)
	}
	return a
}

// listen starts the server. It runs before the function is known.
func (a *api) listen() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	a.listener = listener
	mux := http.NewServeMux()
	mux.HandleFunc("POST /invoke/{name}", a.invoke)
	mux.HandleFunc("POST /calls/{id}/invoke/{name}", a.invoke)
	server := &http.Server{MaxHeaderBytes: 64 << 10, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path := []byte(r.URL.Path); subtle.ConstantTimeCompare(path[:min(len(path), len(a.secret))], []byte(a.secret)) != 1 {
			writeError(w, http.StatusForbidden, &covey.Error{Type: "AccessDenied", Message: "use the whole URL in $" + envAPI})
			return
		}
		if fromInstance := r.Context().Value(peerKey{}).(func() bool); !fromInstance() {
			writeError(w, http.StatusForbidden, &covey.Error{Type: "AccessDenied", Message: "only processes in the instance's session may connect"})
			return
		}
		http.StripPrefix(a.secret, mux).ServeHTTP(w, r)
	})}
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, peerKey{}, sync.OnceValue(func() bool { return loopback.FromInstance(c) }))
	}
	// The server runs until the process exits.
	go func() { _ = server.Serve(listener) }()
	return nil
}

// address returns the value of COVEY_API for one call, or for all if requestID is
// empty.
func (a *api) address(requestID string) string {
	switch {
	case a.listener == nil:
		return ""
	case requestID == "":
		return "http://" + a.listener.Addr().String() + a.secret
	}
	return "http://" + a.listener.Addr().String() + a.secret + "/calls/" + url.PathEscape(requestID)
}

// register adds a running call and returns a function that removes it.
func (a *api) register(ctx context.Context, requestID string) (leave func()) {
	c := &apiCall{ctx: ctx}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.calls[requestID] = c
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.calls[requestID] == c {
			delete(a.calls, requestID)
		}
	}
}

// call returns the context of the call that a request belongs to, or nil.
func (a *api) call(r *http.Request) context.Context {
	id := cmp.Or(r.PathValue("id"), r.Header.Get(headerRequestID))
	a.mu.Lock()
	defer a.mu.Unlock()
	if c := a.calls[anyCall]; c != nil {
		return runtimesdk.WithInvocation(c.ctx, covey.Invocation{RequestID: id, Trace: r.Header.Get("Traceparent")})
	}
	if id == "" && len(a.calls) == 1 {
		for _, only := range a.calls {
			return only.ctx
		}
	}
	if c := a.calls[id]; c != nil {
		return c.ctx
	}
	return nil
}

func (a *api) invoke(w http.ResponseWriter, r *http.Request) {
	call := a.call(r)
	if call == nil {
		writeError(w, http.StatusBadRequest, &covey.Error{Type: "NoCall", Message: "no running call has this request id"})
		return
	}
	payload, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxHostInput))
	if err != nil {
		writeError(w, http.StatusBadRequest, &covey.Error{Type: "BadBody", Message: err.Error()})
		return
	}
	// Cancel the host call when either the parent call or the HTTP request is done.
	ctx, cancel := context.WithCancel(call)
	defer cancel()
	stop := context.AfterFunc(r.Context(), cancel)
	defer stop()
	output, err := runtimesdk.Invoke(ctx, r.PathValue("name"), payload)
	if err == nil {
		_, _ = w.Write(output)
		return
	}
	status := http.StatusBadGateway
	if errors.Is(err, covey.ErrNotStarted) {
		status = http.StatusServiceUnavailable
	}
	writeError(w, status, err)
}

// writeError writes err in a format that the program can report as its own error.
func writeError(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(stdio.Encode(err), '\n'))
}
