package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// endpointTable leaves the validation of settings to package events/notify.
func endpointTable() table[*clusterpb.Endpoint] {
	return table[*clusterpb.Endpoint]{
		max: 10_000, maxPerApp: 200, maxBytes: 64 << 10,
		details: "allow_private",
		users: func(v *View, e *clusterpb.Endpoint) []string {
			app := AppName(e.GetApp())
			bound := slices.DeleteFunc(v.Triggers(app), func(t *clusterpb.Trigger) bool { return t.GetEndpoint() != e.GetName() })
			return v.triggersUsing(bound, app, "endpoint", e.GetName())
		},
		sealed: func(e *clusterpb.Endpoint) (string, *[]byte) {
			return SealedEndpoint + e.GetApp() + "/" + e.GetName(), &e.Sealed
		},
		withoutKeys: func(e *clusterpb.Endpoint) { e.Sealed = nil }, // the templates survive
	}
}

// Endpoint returns an endpoint, or nil. The caller must not modify it.
func (v *View) Endpoint(app AppName, name string) *clusterpb.Endpoint {
	return Get[*clusterpb.Endpoint](v, app, name)
}

// Endpoints returns an app's endpoints, sorted by name.
func (v *View) Endpoints(app AppName) []*clusterpb.Endpoint { return List[*clusterpb.Endpoint](v, app) }
