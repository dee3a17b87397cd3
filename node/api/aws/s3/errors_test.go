package s3

import (
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
)

func TestDenialOfAFunctionNamesThePermission(t *testing.T) {
	t.Parallel()
	guard := auth.Guard{View: statetest.New(t).View}
	caller := auth.Caller{Version: state.VersionKey{App: "shop"}, Config: &clusterpb.VersionConfig{Permissions: new(clusterpb.Permissions)}}
	e := toAPIError(guard.Check(caller, permission.Request{Kind: "bucket", App: "shop", Name: "photos", Action: permission.Get}))
	if e.status != http.StatusForbidden || e.code != "AccessDenied" || !strings.HasSuffix(e.message, "- bucket/photos: get") {
		t.Errorf("got %+v", *e)
	}
}
