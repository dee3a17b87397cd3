package management

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events/trigger"
)

func TestNoStepOfAnAppsDeletionMakesARoutePublic(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Node("n")
	for name, route := range map[string]*clusterpb.Route{"admin": {Path: "/admin", Auth: "private"}, "site": {Path: "/{path*}", Auth: "public"}} {
		c.Deploy("shop", name, nil)
		c.Trigger(&clusterpb.Trigger{App: "shop", Name: name, Function: name, From: &clusterpb.Trigger_Route{Route: route}})
	}
	before := c.View()
	for _, cmd := range appDeletions(before, "shop") {
		c.Do(cmd)
		if opened := trigger.Openings(before, c.View(), "shop"); opened != nil {
			t.Fatalf("%v opens %v", cmd, opened)
		}
	}
}
