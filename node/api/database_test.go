package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestNoRequestStopsAnInstanceWithAnUnwaivedDatabaseFile(t *testing.T) {
	t.Parallel()
	const (
		update   = "PATCH functions/echo "
		waive    = `{"temporary_databases":["shop.db"]}`
		toSecond = `PUT functions/echo/aliases/live {"version":2}`
		stage    = `PUT functions/echo/aliases/staging {"version":2}`
		third    = update + `{"settings":{"timeout_ms":5000}}`
	)
	// Version 2 is live, uses the secret KEY, and has the file. Only the last request of a case may be refused.
	for _, c := range []struct {
		name     string
		refused  bool
		requests []string
	}{
		{"update", true, []string{third}},
		{"rollback of the function", true, []string{"POST functions/echo/rollback {}"}},
		{"rollback of the app", true, []string{`POST rollback {"base":"BASE"}`}},
		{"dry run of a rollback", true, []string{`POST rollback {"dry_run":true}`}},
		{"moved alias", true, []string{`PUT functions/echo/aliases/live {"version":1}`}},
		{"deleted last alias", true, []string{stage, third, "DELETE functions/echo/aliases/staging"}},
		{"changed secret", true, []string{`PUT secrets/KEY {"value":"Mg=="}`}},
		{"restart", true, []string{"POST functions/echo/restart"}},
		{"waiver of another alias", true, []string{update + `{"keep_live":true,"settings":` + waive + "}", `PUT functions/echo/aliases/staging {"version":3}`, third}},
		{"update with the waiver", false, []string{update + `{"settings":` + waive + "}"}},
		{"restart after that update", false, []string{update + `{"settings":` + waive + "}", "POST functions/echo/restart"}},
		{"alias moved to the waiver", false, []string{update + `{"keep_live":true,"settings":` + waive + "}", `PUT functions/echo/aliases/live {"version":3}`}},
		{"update beside live", false, []string{update + `{"keep_live":true,"settings":{"timeout_ms":5000}}`}},
		{"alias that stays", false, []string{toSecond}},
		{"split", false, []string{`PUT functions/echo/aliases/live {"version":2,"other":1,"other_weight":0.5}`}},
		{"another secret", false, []string{`PUT secrets/OTHER {"value":"Mg=="}`}},
		{"another function", false, []string{"POST functions/idem/restart"}},
		{"deleted function", false, []string{"DELETE functions/echo"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNode(t)
			s := newServer(t, n)
			send := func(request string) *httptest.ResponseRecorder {
				parts := append(strings.SplitN(request, " ", 3), "")
				return do(s, parts[0], "/v1/apps/default/"+parts[1], n.deployer, parts[2], wire.HeaderConfirm, "true")
			}
			send(`PUT secrets/KEY {"value":"MQ=="}`)
			into[wire.Deployed](t, send(update+`{"settings":{"secrets":["KEY"]}}`), http.StatusCreated)
			plan := into[wire.Plan](t, send(`POST rollback {"dry_run":true}`), http.StatusOK)
			n.withDatabase = executor.Key{App: "default", Function: "echo", Version: 2}
			for i, request := range c.requests {
				before := n.View().Index()
				w := send(strings.Replace(request, "BASE", plan.Base, 1))
				if c.refused && i == len(c.requests)-1 {
					namesFile := w.Code == http.StatusConflict && strings.Contains(w.Body.String(), "shop.db")
					if !namesFile || n.View().Index() != before {
						t.Errorf("%s was not refused: %d %s", request, w.Code, w.Body)
					}
				} else if w.Code > http.StatusNoContent {
					t.Fatalf("%s: %d %s", request, w.Code, w.Body)
				}
			}
		})
	}
}
