package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// example fills the wildcards of a route so that it addresses app.
func example(path, app string) string {
	return strings.NewReplacer("{app}", app, "{name}", "echo", "{version}", "1", "{alias}", "live", "{node}", "x",
		"{token}", "x", "{request}", "x", "{path...}", "p/q").Replace(path)
}

func method(rt rest.Route) string {
	if rt.Method == "" {
		return http.MethodPost
	}
	return rt.Method
}

func TestEveryRouteNeedsAToken(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for _, rt := range routes(t) {
		if rt.Public != nil {
			continue
		}
		for name, token := range map[string]string{"none": "", "unknown": auth.NewSecret(), "not one": "x"} {
			w := do(s, method(rt), example(rt.Path, "default"), token, "{}")
			if strings.HasPrefix(rt.Path, "/20") { // whose clients know 403 only
				if w.Code != http.StatusForbidden || w.Header().Get("X-Covey-Error") != string(wire.CodeUnauthenticated) {
					t.Errorf("%s with token %q: status %d, %s", rt.Pattern(), name, w.Code, w.Header())
				}
				continue
			}
			if w.Code != http.StatusUnauthorized {
				t.Errorf("%s with token %q: status %d, want 401", rt.Pattern(), name, w.Code)
			}
			if w.Header().Get("Www-Authenticate") == "" {
				t.Errorf("%s: no WWW-Authenticate", rt.Pattern())
			}
		}
	}
}

func TestEveryRouteNeedsItsScope(t *testing.T) {
	t.Parallel()
	for _, rt := range routes(t) {
		if rt.Public != nil || rt.Path == "/" {
			continue
		}
		t.Run(strings.ReplaceAll(rt.Pattern(), "/", "_"), func(t *testing.T) {
			t.Parallel()
			n := newFakeNode(t)
			s := newServer(t, n)
			for _, tc := range []struct {
				scope clusterpb.Scope
				may   []auth.Action
			}{
				{clusterpb.Scope_SCOPE_READ, []auth.Action{auth.Read}},
				{clusterpb.Scope_SCOPE_INVOKE, []auth.Action{auth.Invoke}},
				{clusterpb.Scope_SCOPE_DEPLOY, []auth.Action{auth.Read, auth.Invoke, auth.Deploy}},
				{clusterpb.Scope_SCOPE_ADMIN, []auth.Action{auth.Read, auth.Invoke, auth.Deploy, auth.Admin}},
			} {
				token := n.token(fmt.Sprint("probe-", int(tc.scope)), "", tc.scope)
				allowed := false
				for _, a := range tc.may {
					allowed = allowed || a == rt.Action
				}
				w := do(s, method(rt), example(rt.Path, "default"), token, "{}")
				if denied := w.Code == http.StatusForbidden; denied == allowed {
					t.Errorf("scope %v: status %d, allowed should be %v", tc.scope, w.Code, allowed)
				}
			}
		})
	}
}

func TestConfinedTokenReachesItsAppOnly(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for _, rt := range routes(t) {
		if rt.Public != nil || rt.On == rest.OnVisible {
			continue
		}
		w := do(s, method(rt), example(rt.Path, "default"), n.billing, "{}")
		if w.Code != http.StatusForbidden {
			t.Errorf("%s of another app or of the cluster: status %d, want 403", rt.Pattern(), w.Code)
		}
	}
	if w := do(s, "POST", "/v1/apps/billing/functions/charge/invocations", n.billing, "x"); w.Code != http.StatusOK {
		t.Errorf("own function: status %d", w.Code)
	}
}

func TestConfinedTokenSeesItsAppOnly(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	var functions wire.List[wire.Function]
	w := do(s, "GET", "/v1/functions", n.billing, "")
	if err := json.Unmarshal(w.Body.Bytes(), &functions); err != nil {
		t.Fatal(err)
	}
	if len(functions.Items) != 1 || functions.Items[0].App != "billing" {
		t.Errorf("sees %+v", functions.Items)
	}
	if w := do(s, "GET", "/v1/usage?app=default", n.billing, ""); w.Code != http.StatusForbidden {
		t.Errorf("usage of another app: status %d", w.Code)
	}
	if w := do(s, "GET", "/v1/usage", n.billing, ""); w.Code != http.StatusOK || n.usageAsks[0].App != "billing" {
		t.Errorf("usage without an app: status %d, asked for %+v", w.Code, n.usageAsks)
	}
}

func TestHealthNeedsNoTokenAndTellsStrangersNoDetails(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.checks = []wire.Check{{Name: "raft", OK: false, Detail: "no leader at 10.0.0.7"}}
	s := newServer(t, n)
	if w := do(s, "GET", "/livez", "", ""); w.Code != http.StatusOK {
		t.Errorf("livez: %d", w.Code)
	}
	w := do(s, "GET", "/readyz?verbose", "", "")
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "[-]raft\n") {
		t.Errorf("readyz: %d %q", w.Code, w.Body)
	}
	if strings.Contains(w.Body.String(), "10.0.0.7") {
		t.Error("readyz tells a stranger an address")
	}
	if w := do(s, "GET", "/readyz?verbose", n.reader, ""); !strings.Contains(w.Body.String(), "10.0.0.7") {
		t.Errorf("readyz hides details from a reader: %q", w.Body)
	}
	n.checks[0].OK = true
	if w := do(s, "GET", "/readyz", "", ""); w.Code != http.StatusOK {
		t.Errorf("ready node: %d", w.Code)
	}
	s.Drain()
	if w := do(s, "GET", "/readyz", "", ""); w.Code != http.StatusServiceUnavailable {
		t.Errorf("draining node: %d", w.Code)
	}
}

// routes returns every endpoint of the API.
func routes(t *testing.T) []rest.Route {
	t.Helper()
	return newServer(t, newFakeNode(t)).router.Routes()
}
