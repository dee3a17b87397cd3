package deploy

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

func publicFolder() wire.TriggerSpec {
	return wire.TriggerSpec{Function: "f", Route: "GET /{path*}", Auth: "public", StaticDir: "public"}
}

// webApp is appFile for a runtime whose code has folders.
func webApp(code int, triggers triggerSpecs) *wire.AppSpec {
	spec := appFile(code, code, triggers)
	for name, f := range spec.Functions {
		f.Runtime = "http"
		f.Command = "serve"
		spec.Functions[name] = f
	}
	return spec
}

// shopWithOldFolder returns an app whose route "files" was deployed while a node had an earlier build.
func shopWithOldFolder(t *testing.T) *shop {
	s := newShop(t)
	s.Node("a")
	s.deploy(webApp(1, triggerSpecs{"files": publicFolder()}))
	if s.routeIsScreened() || s.wouldScreen("f", 2) {
		t.Fatal("a deploy uses a feature that a node lacks")
	}
	member := s.View().Members()[0].WithFeatures(feature.Known())
	s.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: member}}})
	return s
}

func (s *shop) routeIsScreened() bool {
	return s.View().Trigger("shop", "files").GetRoute().GetFiles().GetScreened()
}

// wouldScreen reports whether a new version with some code would be screened.
func (s *shop) wouldScreen(function string, code int) bool {
	spec := webApp(code, nil).Functions[function].FunctionSpec
	cfg, err := appconfig.ConfigOf(&spec)
	s.must(err)
	ScreenVersion(s.View(), "shop", function, cfg)
	return cfg.GetScreened()
}

func TestARouteIsScreenedWhenItMakesAFolderPublic(t *testing.T) {
	t.Parallel()
	cached, otherFolder, otherFunction, private := publicFolder(), publicFolder(), publicFolder(), publicFolder()
	cached.StaticMaxAgeMS = 1000
	otherFolder.StaticDir = "data"
	otherFunction.Function = "g"
	private.Auth = "private"
	for _, c := range []struct {
		name  string
		steps []wire.TriggerSpec
		want  bool
	}{
		{"unchanged", []wire.TriggerSpec{publicFolder()}, false},
		{"another setting", []wire.TriggerSpec{cached}, false},
		{"another folder", []wire.TriggerSpec{otherFolder}, true},
		{"another function", []wire.TriggerSpec{otherFunction}, true},
		{"private", []wire.TriggerSpec{private}, false},
		{"public again", []wire.TriggerSpec{private, publicFolder()}, true},
		{"another setting of a screened route", []wire.TriggerSpec{private, publicFolder(), cached}, true},
	} {
		byHand, deployed := shopWithOldFolder(t), shopWithOldFolder(t)
		for _, spec := range c.steps {
			byHand.putTrigger("files", spec)
			deployed.deploy(webApp(1, triggerSpecs{"files": spec}))
		}
		if byHand.routeIsScreened() != c.want || deployed.routeIsScreened() != c.want {
			t.Errorf("%s: got %v by hand and %v in a release", c.name, byHand.routeIsScreened(), deployed.routeIsScreened())
		}
	}
}

func TestNewCodeIsScreenedBehindARouteThatIsNot(t *testing.T) {
	t.Parallel()
	s := shopWithOldFolder(t)
	if !s.wouldScreen("f", 2) {
		t.Error("new code is not screened")
	}
	if s.wouldScreen("f", 1) {
		t.Error("unchanged code would lose files")
	}
	if s.wouldScreen("g", 2) {
		t.Error("a function without a public folder rules out a downgrade")
	}
	s.deploy(webApp(1, nil))
	if !s.wouldScreen("f", 2) {
		t.Error("new code is not screened, although a rollback can bring the route back")
	}
	s.rollback(1)
	if s.View().Trigger("shop", "files") == nil || s.routeIsScreened() {
		t.Error("the route has not returned as it was")
	}
}

func TestARouteIsScreenedWhenItMakesABucketPublic(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Node("a")
	route := wire.TriggerSpec{Route: "GET /{path*}", Auth: "public", StaticBucket: "site/www"}
	s.putTrigger("files", route)
	member := s.View().Members()[0].WithFeatures(feature.Known())
	s.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: member}}})
	route.StaticMaxAgeMS = 1000
	if s.putTrigger("files", route); s.routeIsScreened() {
		t.Error("a bucket that was public already would lose files")
	}
	route.StaticBucket = "site"
	if s.putTrigger("files", route); !s.routeIsScreened() {
		t.Error("a route that makes more objects public is not screened")
	}
}
