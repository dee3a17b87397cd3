package localrun

import (
	"context"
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

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node"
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

// Server is one function's HTTP endpoint. It accepts any method and path. As on a node's
// routes, the body becomes the event and the rest of the request becomes
// attributes. The native invocation routes also work.
type Server struct {
	node    *node.Node
	project *Project
	done    func(Call)
	http    *http.Server
	bodies  rest.Bodies
}

// NewServer returns a server that calls done after each call, on the handler's
// goroutine.
func NewServer(r *Runner, p *Project, done func(Call)) *Server {
	s := &Server{node: r.Node, project: p, done: done, bodies: rest.Bodies{Timeout: time.Minute}}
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
		rest.FailureOf(rest.Error(http.StatusForbidden, wire.CodeDenied, "this endpoint accepts only local requests")).Write(w, call.RequestID)
		return
	}
	if site := s.project.site.Load(); site != nil {
		s.serveSite(w, r, *site, &call)
	} else {
		call.Err = s.call(w, r, &call)
	}
	call.Took = time.Since(begin)
	if call.Err != nil && call.Status == 0 {
		failure := rest.FailureOf(call.Err)
		call.Status = failure.Status
		failure.Write(w, call.RequestID)
	}
	s.done(call)
	if errors.Is(call.Err, proxy.ErrTruncated) {
		panic(http.ErrAbortHandler)
	}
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
	version, err := s.node.Cluster().View().Resolve(state.AppName(s.project.App), state.FunctionName(s.project.Name), "", 0)
	if err != nil {
		return rest.Error(http.StatusServiceUnavailable, wire.CodeStartFailed, "the function has not started yet; fix it and save")
	}
	if runtimeinfo.Of(version.Config.GetRuntime()).WebServer {
		return s.proxy(w, r, call)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		return fmt.Errorf("read event: %w", err)
	}
	name := s.project.Name
	if len(version.Tasks) > 0 {
		if name = strings.TrimPrefix(r.URL.Path, "/"); version.Entry(state.FunctionName(name)) == nil {
			return rest.Error(http.StatusNotFound, wire.CodeNotFound, "the path must name a task, as in /"+string(version.Tasks[0].Name()))
		}
	}
	req := new(plugins.NewCall(call.RequestID, s.project.App, name, r.Header.Get("Content-Type"), body))
	req.Trace = r.Header.Get("Traceparent")
	req.Attributes = attributes(r)
	resp, err := s.node.Invoke(r.Context(), req)
	if resp != nil {
		defer resp.Release()
		call.Cold = resp.Cold
		call.Steps = resp.Steps
	}
	if err != nil {
		return err
	}
	if resp.FunctionError != nil {
		return resp.FunctionError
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
	h.Set(wire.HeaderVersion, version.Key.String())
	if resp.Cold {
		h.Set(wire.HeaderStart, "cold")
	} else {
		h.Set(wire.HeaderStart, "warm")
	}
	call.Status = int(resp.Status)
	if call.Status < 200 || call.Status > 599 {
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
	if err != nil {
		return fmt.Errorf("%w: %w", proxy.ErrTruncated, err)
	}
	return nil
}

// proxy is like call, for a web app.
func (s *Server) proxy(w http.ResponseWriter, r *http.Request, call *Call) (err error) {
	x := proxy.Exchange{
		Request: proxy.NewRequest(r, rest.PathAfter(r.URL, 0)), Call: new(plugins.NewCall(call.RequestID, s.project.App, s.project.Name, "", nil)),
		Invoke: s.node.Invoke, Bodies: &s.bodies, CheckSize: func(int) error { return nil },
		Describe: func(h http.Header, resp *plugins.Result) {
			h.Set(wire.HeaderRequestID, call.RequestID)
			call.Cold = resp.Cold
			call.Steps = resp.Steps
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
func attributes(r *http.Request) plugins.Attributes {
	var call plugins.Call
	if !strings.HasSuffix(r.URL.Path, "/invocations") {
		q := proxy.NewRequest(r, rest.PathAfter(r.URL, 0))
		call.Attributes = q.Attributes()
	}
	call.Supply(rest.Attributes(r))
	return call.Attributes
}
