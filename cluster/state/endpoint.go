package state

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Limits on endpoints, which every node keeps in memory.
const (
	maxEndpoints     = 10_000
	maxAppEndpoints  = 200
	maxEndpointBytes = 64 << 10
)

// Endpoint returns an endpoint, or nil. The caller must not modify it.
func (v *View) Endpoint(app AppName, name string) *clusterpb.Endpoint {
	e, _ := v.endpoints.Get([]byte(string(app) + "/" + name))
	return e
}

// Endpoints returns an app's endpoints, sorted by name.
func (v *View) Endpoints(app AppName) []*clusterpb.Endpoint {
	return slices.Collect(all(v.endpoints, string(app)+"/"))
}

// putEndpoint takes ownership of e. Package events/notify validates its settings.
func (tx txn) putEndpoint(e *clusterpb.Endpoint) *clusterpb.Refusal {
	p, app := new(problems), AppName(e.GetApp())
	p.add(checkApp(e.GetApp()))
	p.add(CheckSourceName(e.GetName()))
	p.check(proto.Size(e) <= maxEndpointBytes, "the endpoint is larger than %d bytes", maxEndpointBytes)
	if err := p.err(); err != nil {
		return invalid("%v", err)
	}
	if tx.Endpoint(app, e.GetName()) == nil && (tx.endpoints.Len() >= maxEndpoints || len(tx.Endpoints(app)) >= maxAppEndpoints) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the limit is %d endpoints per app and %d per cluster", maxAppEndpoints, maxEndpoints)
	}
	e.UpdatedUnixMs = tx.timeMs
	tx.setEndpoint(e)
	return nil
}

func (tx txn) setEndpoint(e *clusterpb.Endpoint) {
	tx.endpoints, _, _ = tx.endpoints.Insert([]byte(e.GetApp()+"/"+e.GetName()), e)
}

func (tx txn) deleteEndpoint(op *clusterpb.DeleteEndpoint) *clusterpb.Refusal {
	app, key := AppName(op.GetApp()), op.GetApp()+"/"+op.GetName()
	if tx.Endpoint(app, op.GetName()) == nil {
		return noEndpoint(key)
	}
	var users []string
	to := &clusterpb.Destination{Kind: "endpoint", Name: op.GetName()}
	for _, t := range tx.Triggers(app) {
		if t.GetEndpoint() == op.GetName() || proto.Equal(t.GetOnSuccess(), to) || proto.Equal(t.GetOnFailure(), to) {
			users = append(users, t.GetName())
		}
	}
	if len(users) > 0 {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "endpoint %s is used by triggers: %s; change or delete them first", key, strings.Join(users, ", "))
	}
	tx.endpoints, _, _ = tx.endpoints.Delete([]byte(key))
	return nil
}

func noEndpoint(key string) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no endpoint %q; see covey endpoint list", clip(key))
}
