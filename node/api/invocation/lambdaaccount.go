package invocation

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
)

// accountSettings is the response of GetAccountSettings. It omits the limits that are not set.
type accountSettings struct {
	AccountLimit struct {
		CodeSizeUnzipped, TotalCodeSize, ConcurrentExecutions uint64 `json:",omitzero"`
	}
	AccountUsage struct{ FunctionCount, TotalCodeSize uint64 }
}

// getAccountSettings describes the caller's app. AWS's starter function for each language
// calls it, to show that its client works.
func (s *Handler) getAccountSettings(w http.ResponseWriter, r *http.Request) {
	in := exchange{s: s, w: w, r: r, begin: time.Now(), id: rest.RequestID(r)}
	defer in.done()
	if _, err := in.admitLambda(); err != nil {
		in.failLambda(err)
		return
	}
	var out accountSettings
	view := s.Control.View()
	limit := &out.AccountLimit
	usage := &out.AccountUsage
	limit.CodeSizeUnzipped = state.MaxBlobBytes // of one file
	if app := view.App(in.app); app != nil {
		limit.TotalCodeSize = app.Limits.GetStorageBytes()
		limit.ConcurrentExecutions = uint64(app.Limits.GetMaxConcurrency())
	}
	for _, f := range view.Functions(in.app) {
		usage.FunctionCount++
		for _, v := range f.Versions {
			for _, code := range v.Config.GetArtifacts() {
				if code.GetImage() == nil { // as on Lambda
					usage.TotalCodeSize += code.GetSize()
				}
			}
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Amzn-Requestid", in.id)
	_ = json.NewEncoder(w).Encode(out) // fails only if the client disconnected
}
