package invocation

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
)

// runSQL passes statements to the runtime of a function, as a call that only this endpoint can make.
func (s *Handler) runSQL(c *rest.Request) error {
	var in wire.SQLRequest
	if err := c.DecodeUpTo(&in, wire.MaxSQLRequest); err != nil {
		return err
	}
	app, name := rest.AppOf(c.R), c.R.PathValue("name")
	for _, pick := range []float64{0, 1} { // both versions of a split alias
		v, err := s.Control.View().Resolve(app, state.FunctionName(name), "", pick)
		if err != nil {
			return err
		} else if !runtimeinfo.Of(v.Config.GetRuntime()).CachesDatabases {
			return rest.BadRequest(fmt.Sprintf("%s has the runtime %s, which has no databases; name a Worker", name, v.Config.GetRuntime()))
		}
	}
	if err := checkSQL(in); err != nil {
		return err
	}
	body, _ := json.Marshal(in) // it has only strings and numbers
	call := plugins.NewCall(rest.RequestID(c.R), string(app), name, "application/json", body)
	call.Assert(asserted.SQL, c.R.PathValue("database"))
	result, err := s.Invoker.InvokeRoute(c.R.Context(), &call, invoke.Route{})
	if err != nil {
		return err
	}
	defer result.Release()
	if result.FunctionError != nil {
		return result.FunctionError
	}
	if err := budget.From(c.R.Context()).Take(2 * int64(len(result.Body))); err != nil {
		return rest.Dropped(err)
	}
	return c.Reply(http.StatusOK, json.RawMessage(result.Body))
}

func checkSQL(in wire.SQLRequest) error {
	runs := len(in.Statements) > 0 || in.Migrate
	switch {
	case in.Import == nil && !runs:
		return rest.BadRequest("there are no statements")
	case in.Import == nil:
		return nil
	case runs:
		return rest.BadRequest("a request with import can have neither statements nor migrate; use import.statements")
	case in.Import.ID == "" || len(in.Import.ID) > 64:
		return rest.BadRequest("import.id must have 1 to 64 bytes")
	case !slices.Contains([]string{wire.SQLImportAdd, wire.SQLImportCommit, wire.SQLImportCancel}, in.Import.Step):
		return rest.BadRequest(fmt.Sprintf("import.step %.20q: want add, commit or cancel", in.Import.Step))
	case in.Import.Step != wire.SQLImportAdd && len(in.Import.Statements) > 0:
		return rest.BadRequest("only the step add takes import.statements")
	}
	return nil
}
