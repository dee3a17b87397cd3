package api

import (
	"bytes"
	_ "embed"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// ownRoutes lists the endpoints that describe the node itself.
func (s *Server) ownRoutes() []rest.Route {
	return []rest.Route{
		// OpenAPI returns the description of this API.
		{Method: "GET", Path: "/v1/openapi.yaml", Action: auth.Read, On: rest.OnVisible, Handle: s.openAPI, Out: rest.Media("application/yaml")},
		// Metrics returns metrics in Prometheus's format.
		{Method: "GET", Path: "/metrics", Action: auth.Read, On: rest.OnCluster, Handle: s.serveMetrics, Out: rest.Media("text/plain")},
		// ConsoleLink creates a link that signs one browser in to this node's console, with the caller's token.
		{
			Method: "POST", Path: "/v1/console/links", Action: auth.Read, On: rest.OnVisible, Handle: s.createConsoleLink,
			Out: wire.ConsoleLink{}, Status: 201,
		},
		// Console redirects to this node's web console.
		{Method: "GET", Path: "/console", Public: s.toConsole, Status: 303},
		// Live succeeds while the process is alive.
		{Method: "GET", Path: "/livez", Public: s.livez, Out: rest.Media("text/plain")},
		{Method: "GET", Path: "/readyz", Public: s.readyz},
	}
}

// readyz serves GET /readyz. It returns 200 if this node should receive traffic, and
// 503 otherwise. ?verbose lists the checks, with details only for callers who may read
// the cluster.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	s.probed.Store(new(time.Now()))
	checks := append([]wire.Check{{Name: "serving", OK: !s.drain.Announced(), Detail: "draining"}}, s.cfg.Inspector.Ready(r.Context())...)
	if checks[0].OK {
		checks[0].Detail = ""
	}
	ready := true
	for _, check := range checks {
		ready = ready && check.OK
	}
	var text bytes.Buffer
	if _, verbose := r.URL.Query()["verbose"]; verbose {
		writeChecks(&text, checks, s.mayReadCluster(r))
	}
	status := http.StatusOK
	if ready {
		text.WriteString("ready\n")
	} else {
		status = http.StatusServiceUnavailable
		text.WriteString("not ready\n")
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(text.Bytes())
}

// writeChecks lists checks in Kubernetes's format.
func writeChecks(text *bytes.Buffer, checks []wire.Check, details bool) {
	for _, check := range checks {
		mark := "[+]"
		if !check.OK {
			mark = "[-]"
		}
		text.WriteString(mark + check.Name)
		if details && check.Detail != "" {
			text.WriteString(": " + check.Detail)
		}
		text.WriteByte('\n')
	}
}

// mayReadCluster reports whether a request carries a valid token with read access to
// the cluster.
func (s *Server) mayReadCluster(r *http.Request) bool {
	who, err := auth.Authenticate(s.cfg.Tokens, rest.Header(r, "Authorization"), s.cfg.Clock.Now())
	return err == nil && who.Allows(auth.Read, auth.Cluster) == nil
}

// livez serves GET /livez, which always succeeds.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write([]byte("ok\n"))
}

// serveMetrics serves GET /metrics.
func (s *Server) serveMetrics(c *rest.Request) error {
	promhttp.HandlerFor(s.cfg.Registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(c.W, c.R)
	return nil
}

// spec is the OpenAPI description.
//
//go:embed openapi.yaml
var spec []byte

// openAPI serves GET /v1/openapi.yaml.
func (s *Server) openAPI(c *rest.Request) error {
	c.W.Header().Set("Content-Type", "application/yaml")
	c.W.WriteHeader(http.StatusOK)
	_, _ = c.W.Write(spec)
	return nil
}
