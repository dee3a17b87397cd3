package trigger_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/trigger"
)

func post(name, path string, change func(*clusterpb.Trigger)) *clusterpb.Trigger {
	t := &clusterpb.Trigger{
		App: "shop", Name: name, Function: "pack",
		From: &clusterpb.Trigger_Route{Route: &clusterpb.Route{Method: "POST", Path: path, Auth: "public"}},
	}
	if change != nil {
		change(t)
	}
	return t
}

func TestRoutesFollowTheDefinitions(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	var router trigger.Router
	if _, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", "/orders/7"); !errors.Is(err, route.ErrNotFound) {
		t.Errorf("no routes: %v", err)
	}

	store.Trigger(post("order", "/orders/{id}", nil))
	m, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", "/orders/7")
	if err != nil {
		t.Fatal(err)
	}
	if m.Trigger.GetName() != "order" || m.Route != "POST /orders/{id}" || m.Parameters["id"] != "7" {
		t.Errorf("found %s, %s, %v", m.Trigger.GetName(), m.Route, m.Parameters)
	}
	if method := (*route.MethodError)(nil); !errors.As(lookup(&router, store, "shop", "GET"), &method) {
		t.Error("the wrong method did not return a MethodError")
	}
	if err := lookup(&router, store, "bank", "POST"); !errors.Is(err, route.ErrNotFound) {
		t.Errorf("another app: %v", err)
	}

	store.Trigger(post("order", "/orders/{id}", func(t *clusterpb.Trigger) { t.Paused = true }))
	if err := lookup(&router, store, "shop", "POST"); !errors.Is(err, route.ErrNotFound) {
		t.Errorf("a paused route: %v", err)
	}
}

func lookup(router *trigger.Router, store *statetest.Cluster, app state.AppName, method string) error {
	_, err := router.Find(store.View(), trigger.Site{App: app}, method, "/orders/7")
	return err
}

func TestEachRouteHasItsOwnCORS(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	store.Trigger(post("shared", "/shared", func(t *clusterpb.Trigger) {
		t.GetRoute().Cors = &clusterpb.Cors{Origins: []string{"https://a.example"}}
	}))
	store.Trigger(post("own", "/own", nil))
	var router trigger.Router
	for path, allowed := range map[string]string{"/shared": "https://a.example", "/own": ""} {
		m, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", path)
		if err != nil {
			t.Fatal(err)
		}
		response := http.Header{}
		m.AllowOrigin(http.Header{"Origin": {"https://a.example"}}, response)
		if got := response.Get("Access-Control-Allow-Origin"); got != allowed {
			t.Errorf("%s allows %q, want %q", path, got, allowed)
		}
	}
}

func TestBodiesMeetTheSchema(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("shop", "pack", nil)
	store.Trigger(post("order", "/orders/{id}", func(t *clusterpb.Trigger) { t.Schema = `{"required":["total"]}` }))
	var router trigger.Router
	m, err := router.Find(store.View(), trigger.Site{App: "shop"}, "POST", "/orders/7")
	if err != nil {
		t.Fatal(err)
	}
	if err := router.Check(t.Context(), m.Endpoint, []byte(`{"total":1}`)); err != nil {
		t.Error(err)
	}
	if router.Check(t.Context(), m.Endpoint, []byte(`{}`)) == nil {
		t.Error("a body without a required field was accepted")
	}
}
