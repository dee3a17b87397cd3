package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationDurableSDKsOnTheSocket(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flags := map[string]string{"python": sdkFlags(t, "python"), "nodejs": sdkFlags(t, "nodejs")}
	witness := &durabletest.Witness{}
	server := httptest.NewServer(witness)
	t.Cleanup(server.Close)
	c := sdkCluster{newCluster(t, 1), witness}
	o := operator{t, c.nodes[0].dir}
	nodetest.Deploy(t, c.client(), "echo", builtExample("echo"), wire.FunctionSpec{})
	o.do("app limits default --private-network %s", server.Listener.Addr())
	for _, language := range durableLanguages {
		dir := folder(t, "covey.yaml", "handler: app.handler")
		shell(t, `cp testdata/durable/$1/app.* "$2"`, language, dir)
		o.do("deploy %s %s %s --runtime %[1]s --no-check --max-instances 3 --set network=%[4]s --env %s=%s",
			language, dir, flags[language], server.Listener.Addr(), durabletest.WitnessVariable, server.URL)
	}
	c.runCases(t, "calm", nil)
	c.pauseAndResume(t)
	summary, err := durabletest.CheckSteps(witness.Notes())
	t.Log(summary)
	check(t, err)
}

// lambdaTap notes the requests to Lambda's API, and answers the first of a series with 503.
type lambdaTap struct {
	node http.Handler

	mu   sync.Mutex
	seen []string
}

func (l *lambdaTap) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	l.seen = append(l.seen, path.Base(r.URL.Path))
	first := len(l.seen) == 1
	l.mu.Unlock()
	if first {
		_, _ = httputil.DumpRequest(r, true) // a client reads the answer only after it has sent its body
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	l.node.ServeHTTP(w, r)
}

// take ends a series, and returns its requests.
func (l *lambdaTap) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := strings.Join(l.seen, " ")
	l.seen = nil
	return seen
}

func TestIntegrationCheckpointsUseHTTPOnlyIfTheSocketFails(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flags := map[string]string{"python": sdkFlags(t, "python"), "nodejs": sdkFlags(t, "nodejs")}
	c := newClusterWith(t, 1, func(int) []string { return []string{"--max-body", "256KiB"} })
	o, l := operator{t, c.nodes[0].dir}, c.lambda(t)
	tap := &lambdaTap{node: &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", c.nodes[0].api
	}}}
	server := httptest.NewServer(tap)
	t.Cleanup(server.Close)
	o.do("app limits default --private-network %s", server.Listener.Addr())
	for _, language := range durableLanguages {
		dir := folder(t, "covey.yaml", "handler: transport.handler")
		shell(t, `cp testdata/durable/$1/transport.* "$2"`, language, dir)
		reference := language + "-http"
		for function, runtime := range map[string]string{language: language, reference: "lambda"} {
			o.do("deploy %s %s %s --runtime %s --no-check --set network=%s --env AWS_ENDPOINT_URL_LAMBDA=%s",
				function, dir, flags[language], runtime, server.Listener.Addr(), server.URL)
		}
		start := func(function, name, step string, quotes int) string {
			return l.start(function, name, map[string]any{"step": step, "quotes": quotes})
		}

		l.awaitStatus(start(language, "small", "small", 3), "SUCCEEDED", "3")
		if seen := tap.take(); seen != "" {
			t.Errorf("%s sent small checkpoints over HTTP: %s", language, seen)
		}

		// Escapes make this checkpoint larger than a host call may be, and its history needs a second page.
		arn := start(language, "large", "large", 100_000)
		l.awaitStatus(arn, "SUCCEEDED", "100000")
		if seen := tap.take(); !strings.HasPrefix(seen, "checkpoint checkpoint state") {
			t.Errorf("%s sent %q for a large checkpoint", language, seen)
		}
		var history struct{ Events []map[string]any }
		check(t, l.Do(t.Context(), "GET", durabletest.Path(arn)+"/history", nil, &history))
		for _, event := range history.Events {
			if details, _ := event["InvocationCompletedDetails"].(map[string]any); details["Error"] != nil {
				t.Errorf("%s did not retry after a 503: %v", language, event)
			}
		}

		got := l.awaitStatus(start(language, "refused", "naïve", 3), "FAILED", "").Error
		tap.take()
		want := l.awaitStatus(start(reference, "refused", "naïve", 3), "FAILED", "").Error
		tap.take()
		if got != want || !strings.Contains(got.ErrorMessage, "ASCII") {
			t.Errorf("%s failed with %+v, and over HTTP with %+v", language, got, want)
		}
	}
}
