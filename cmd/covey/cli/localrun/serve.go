package localrun

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// maxBody matches a node's default request size limit.
const maxBody = 6 << 20

// Call describes a completed HTTP call.
type Call struct {
	RequestID    string
	Method, Path string
	Status       int
	Cold         bool
	Took         time.Duration
	Bytes        int64
	Steps        []plugins.Step
	// Err is nil if the call succeeded.
	Err error
}

// Server is a Runner's HTTP endpoint. It accepts any method and path. As with a node's
// OpenFaaS route, the body becomes the event and the rest of the request becomes
// attributes. The native invocation routes also work.
type Server struct {
	runner *Runner
	done   func(Call)
	http   *http.Server
	bodies rest.Bodies
}

// NewServer returns a server that calls done after each call, on the handler's
// goroutine.
func NewServer(r *Runner, done func(Call)) *Server {
	s := &Server{runner: r, done: done, bodies: rest.Bodies{Timeout: time.Minute}}
	s.http = &http.Server{Handler: s, ReadHeaderTimeout: 10 * time.Second}
	return s
}

// Serve serves requests until ctx is done and then starts a graceful shutdown.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	stop := context.AfterFunc(ctx, func() {
		// Closing the runner stops any calls that outlast this timeout.
		bounded, cancel := context.WithTimeout(context.Background(), drainTimeout)
		defer cancel()
		_ = s.http.Shutdown(bounded)
	})
	defer stop()
	if err := s.http.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve http: %w", err)
	}
	return nil
}

// ServeHTTP runs one call.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call := Call{RequestID: r.Header.Get(wire.HeaderRequestID), Method: r.Method, Path: r.URL.Path}
	if !wire.ValidRequestID(call.RequestID) {
		call.RequestID = ulid.Make().String()
	}
	begin := time.Now()
	if !isLocal(r) {
		// Block requests from third-party pages in the developer's browser.
		s.fail(w, &call, problem(http.StatusForbidden, wire.CodeDenied, "this endpoint accepts only local requests", call.RequestID))
		return
	}
	call.Err = s.call(w, r, &call)
	call.Took = time.Since(begin)
	if call.Err != nil && call.Status == 0 {
		s.fail(w, &call, Problem(call.Err, call.RequestID))
	}
	s.done(call)
	if errors.Is(call.Err, proxy.ErrTruncated) {
		panic(http.ErrAbortHandler)
	}
}

// fail writes an error document.
func (s *Server) fail(w http.ResponseWriter, call *Call, p wire.Problem) {
	call.Status = p.Status
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set(wire.HeaderRequestID, call.RequestID)
	h.Set(wire.HeaderError, string(p.Code))
	if p.Code == wire.CodeFunctionError {
		h.Set(wire.HeaderFunctionError, "Unhandled")
	}
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // fails only if the client is gone
}

// isLocal reports whether a request's Host and Origin are loopback addresses. This
// stops other websites from invoking the function, even through DNS rebinding.
func isLocal(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" {
		u, err := url.Parse(origin)
		if err != nil || !loopback(u.Host) {
			return false
		}
	}
	return loopback(r.Host)
}

func loopback(hostport string) bool {
	host := hostport
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		host = h
	}
	addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return host == "localhost" || err == nil && addr.IsLoopback()
}

// call invokes the function and writes its response. If it fails after the response has
// started, call.Status is set.
func (s *Server) call(w http.ResponseWriter, r *http.Request, call *Call) error {
	if s.runner.spec.Load().Runtime == plugins.RuntimeHTTP {
		return s.proxy(w, r, call)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		return fmt.Errorf("read event: %w", err)
	}
	req := s.runner.NewCall(call.RequestID, r.Header.Get("Content-Type"), body)
	req.Trace = r.Header.Get("Traceparent")
	req.SetAttributes(attributes(r))
	resp, err := s.runner.Invoke(r.Context(), req)
	if resp != nil {
		defer resp.Release()
		call.Cold, call.Steps = resp.Cold, resp.Steps
	}
	if err != nil {
		return err
	}
	h := w.Header()
	for _, a := range resp.Attributes {
		if name := http.CanonicalHeaderKey(a.Name); !proxy.Reserved(name) {
			h.Add(name, a.Value)
		}
	}
	if resp.ContentType != "" {
		h.Set("Content-Type", resp.ContentType)
	}
	h.Set(wire.HeaderRequestID, call.RequestID)
	h.Set(wire.HeaderVersion, s.runner.spec.Load().Key.String())
	h.Set(wire.HeaderStart, map[bool]string{true: "cold", false: "warm"}[resp.Cold])
	if call.Status = int(resp.Status); call.Status < 200 || call.Status > 599 {
		call.Status = http.StatusOK
	}
	if resp.Stream == nil {
		h.Set("Content-Length", strconv.Itoa(len(resp.Body)))
		w.WriteHeader(call.Status)
		n, _ := w.Write(resp.Body) // fails only if the client is gone
		call.Bytes = int64(n)
		return nil
	}
	w.WriteHeader(call.Status)
	call.Bytes, err = io.Copy(flushWriter{w, http.NewResponseController(w)}, resp.Stream)
	return err
}

// proxy is like call, for a web app.
func (s *Server) proxy(w http.ResponseWriter, r *http.Request, call *Call) (err error) {
	x := proxy.Exchange{
		Request: proxy.NewRequest(r, rest.PathAfter(r.URL, 0), nil), Call: s.runner.NewCall(call.RequestID, "", nil),
		Invoke: s.runner.Invoke, Bodies: &s.bodies, CheckSize: func(int) error { return nil },
		Describe: func(h http.Header, resp *plugins.Result) {
			h.Set(wire.HeaderRequestID, call.RequestID)
			call.Cold, call.Steps = resp.Cold, resp.Steps
			call.Bytes, _ = strconv.ParseInt(resp.Attributes.Get("Content-Length"), 10, 64)
		},
	}
	call.Status, err = x.Serve(w)
	return err
}

// flushWriter flushes after every write.
type flushWriter struct {
	io.Writer
	c *http.ResponseController
}

func (f flushWriter) Write(p []byte) (int, error) {
	n, err := f.Writer.Write(p)
	return n, errors.Join(err, f.c.Flush())
}

// attributes returns the call attributes for a request.
func attributes(r *http.Request) map[string]string {
	m := map[string]string{}
	if !strings.HasSuffix(r.URL.Path, "/invocations") {
		m = proxy.NewRequest(r, rest.PathAfter(r.URL, 0), nil).Attributes()
	}
	for name, values := range r.Header {
		if attribute, ok := strings.CutPrefix(name, wire.HeaderAttributePrefix); ok && len(values) > 0 {
			m[strings.ToLower(attribute)] = values[0]
		}
	}
	return m
}

// statusClientClosed is nginx's status code for a client that disconnected.
const statusClientClosed = 499

// Problem converts an Invoke error to the problem document that a cluster would return.
// Unlike a cluster, it includes the cause of internal errors, because the caller is the
// developer.
func Problem(err error, requestID string) wire.Problem {
	p := problem(http.StatusInternalServerError, wire.CodeInternal, err.Error(), requestID)
	set := func(status int, code wire.Code) { p = problem(status, code, p.Detail, requestID) }
	function, failed := errors.AsType[*plugins.FunctionError](err)
	initial, broken := errors.AsType[*plugins.InitError](err)
	start, unstarted := errors.AsType[*executor.StartError](err)
	_, looping := errors.AsType[*executor.CrashLoopError](err)
	exit, ended := errors.AsType[*plugins.ExitError](err)
	_, large := errors.AsType[*http.MaxBytesError](err)
	switch {
	case failed:
		set(http.StatusInternalServerError, wire.CodeFunctionError)
		p.Error = &wire.FunctionError{Type: function.Type, Message: function.Message, Stack: lines(function.Stack)}
	case broken:
		set(http.StatusServiceUnavailable, wire.CodeStartFailed)
		p.Error = &wire.FunctionError{Type: initial.Type, Message: initial.Message, Stack: lines(initial.Stack)}
	case unstarted:
		set(http.StatusServiceUnavailable, wire.CodeStartFailed)
		if start.Log != "" {
			p.Detail += "\n" + start.Log
		}
	case looping:
		set(http.StatusServiceUnavailable, wire.CodeStartFailed)
	case errors.Is(err, plugins.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		set(http.StatusGatewayTimeout, wire.CodeTimeout)
	case errors.Is(err, executor.ErrQueueFull), errors.Is(err, executor.ErrNoCapacity):
		set(http.StatusTooManyRequests, wire.CodeBusy)
	case errors.Is(err, executor.ErrDraining), errors.Is(err, executor.ErrClosed):
		set(http.StatusServiceUnavailable, wire.CodeDraining)
	case errors.Is(err, context.Canceled):
		set(statusClientClosed, wire.CodeCanceled)
	case large:
		set(http.StatusRequestEntityTooLarge, wire.CodeTooLarge)
	case ended && !errors.Is(err, plugins.ErrNotStarted):
		// The instance exited on its own, so report it like a panic.
		set(http.StatusInternalServerError, wire.CodeFunctionError)
		p.Error = &wire.FunctionError{Type: "Runtime.ExitError", Message: exit.Cause.Error()}
	}
	return p
}

// problem returns a problem document with no function error.
func problem(status int, code wire.Code, detail, requestID string) wire.Problem {
	return wire.Problem{
		Type: "urn:covey:error:" + string(code), Title: http.StatusText(status), Status: status, Detail: detail,
		Code: code, RequestID: requestID, Resend: wire.ResendNo,
	}
}

// lines splits a stack trace as the cluster's API does.
func lines(stack string) []string {
	if stack == "" {
		return nil
	}
	return strings.Split(strings.TrimRight(stack, "\n"), "\n")
}
