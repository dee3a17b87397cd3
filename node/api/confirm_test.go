package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestEveryRequestAsksBeforeItOpensARouteOrDropsAnIndex(t *testing.T) {
	t.Parallel()
	const (
		site   = `PUT triggers/site {"function":"idem","route":"/{path*}","auth":"public"}`
		admin  = `PUT triggers/admin {"function":"echo","route":"/admin/{path*}"`
		login  = `PUT triggers/login {"function":"echo","route":"GET /admin/login","auth":"public"}`
		asks   = admin + `,"authorizer":"idem"`
		scoped = asks + `,"authorizer_type":"jwt","authorizer_scopes":["admin"`
		table  = `PUT sources/table/orders {"key":["id"]`
		index  = table + `,"indexes":{"byBuyer":{"key":`
	)
	for _, c := range []struct {
		name, risk string
		requests   []string
	}{
		{"replace", "open route admin, which would be public", []string{admin + `,"auth":"public"}`}},
		{"replace while paused", "route admin", []string{"POST triggers/admin/pause", admin + `,"auth":"public"}`}},
		{"delete", "go to route site", []string{site, "DELETE triggers/admin"}},
		{"delete its function", "go to route site", []string{site, "DELETE functions/echo?triggers=true"}},
		{"narrow", "go to route site", []string{site, strings.Replace(admin, `"/admin`, `"GET /admin`, 1) + "}"}},
		{"pause as a setting", "go to route site", []string{site, admin + `,"paused":true}`}},
		{"add an exception", "go to route login", []string{login}},
		{"resume an exception", "go to route login", []string{login, "POST triggers/login/pause", "POST triggers/login/resume"}},
		{"another guard", "authorizer idem", []string{admin + `,"authorizer":"idem"}`}},
		{"another scope", "scope admin", []string{scoped + "]}", scoped + `,"guest"]}`}},
		{"no key", "an API key", []string{asks + `,"authorizer_key_check":"echo"}`, asks + "}"}},
		{"no stage", "stage prod", []string{asks + `,"authorizer_stage":"prod"}`, asks + "}"}},
		{"no prefix", "path below /admin", []string{asks + `,"authorizer_prefix":"/admin"}`, asks + "}"}},
		{"drop an index", "delete index byBuyer of table/orders", []string{index + `["buyer"]}}}`, table + "}"}},
		{"another key", "index byBuyer", []string{index + `["buyer"]}}}`, index + `["seller"]}}}`}},
		{"fewer attributes", "index byBuyer", []string{index + `["buyer"]}}}`, index + `["buyer"],"include":["a"]}}}`}},
		{"more attributes", "", []string{index + `["buyer"],"include":["a"]}}}`, index + `["buyer"]}}}`}},
		{"fewer scopes", "", []string{scoped + `,"guest"]}`, scoped + "]}"}},
		{"add a wildcard", "", []string{site}},
		{"pause", "", []string{site, "POST triggers/admin/pause"}},
		{"delete the only route", "", []string{"DELETE triggers/admin"}},
		{"repeat an exception", "", []string{login, login}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNode(t)
			s := newServer(t, n)
			send := func(request string, confirm bool) (int, string) {
				parts := append(strings.SplitN(request, " ", 3), "")
				w := do(s, parts[0], "/v1/apps/default/"+parts[1], n.deployer, parts[2], wire.HeaderConfirm, fmt.Sprint(confirm))
				return w.Code, w.Body.String()
			}
			for i, request := range append([]string{admin + "}"}, c.requests...) {
				last := i == len(c.requests)
				if last && c.risk != "" {
					before := n.View()
					status, body := send(request, false)
					if status != http.StatusConflict || !strings.Contains(gjson.Get(body, "risk").Str, c.risk) || !n.View().SameTriggers(before) {
						t.Fatalf("without a confirmation: %d %s", status, body)
					}
				}
				if status, body := send(request, !last || c.risk != ""); status > http.StatusNoContent {
					t.Fatalf("%s: %d %s", request, status, body)
				}
			}
		})
	}
}

func TestChangesThatOpenARouteOnlyTogetherAreReported(t *testing.T) {
	t.Parallel()
	const triggers = "/v1/apps/default/triggers/"
	for route, opens := range map[string]bool{"/{path*}": true, "/shop": false} {
		n := newFakeNode(t)
		s := newServer(t, n)
		into[wire.Trigger](t, do(s, "PUT", triggers+"admin", n.deployer, `{"function":"echo","route":"/admin"}`), http.StatusOK)
		n.rival = func() {
			into[wire.Trigger](t, do(s, "PUT", triggers+"site", n.deployer, `{"function":"idem","auth":"public","route":"`+route+`"}`), http.StatusOK)
		}
		w := do(s, "DELETE", triggers+"admin", n.deployer, "")
		if got := w.Header().Get(wire.HeaderWarning); w.Code != http.StatusNoContent || strings.Contains(got, "open route admin") != opens {
			t.Errorf("beside %s: %d with the warning %q", route, w.Code, got)
		}
	}
}
