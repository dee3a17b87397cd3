package deploy

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestDeployAsksBeforeItOpensARoute(t *testing.T) {
	t.Parallel()
	private := func(route string) wire.TriggerSpec { return wire.TriggerSpec{Function: "f", Route: route} }
	public := func(route string) wire.TriggerSpec {
		return wire.TriggerSpec{Function: "f", Route: route, Auth: "public"}
	}
	const path = "/admin/{page}"
	for name, c := range map[string]struct {
		next triggerSpecs
		asks bool
	}{
		"made public":        {triggerSpecs{"admin": public(path)}, true},
		"moved and public":   {triggerSpecs{"admin": public("/office")}, true},
		"renamed and public": {triggerSpecs{"office": public("/admin/{other}")}, true},
		"left to a wildcard": {triggerSpecs{"site": public("$default")}, true},
		"an exception":       {triggerSpecs{"admin": private(path), "peek": public("HEAD /admin/users")}, true},
		"renamed":            {triggerSpecs{"office": private(path), "site": public("$default")}, false},
		"widened":            {triggerSpecs{"admin": private("/admin/{page+}"), "site": public("$default")}, false},
		"replaced elsewhere": {triggerSpecs{"health": public("/health")}, false},
		"removed":            {nil, false},
	} {
		s := newShop(t)
		s.deploy(appFile(1, 1, triggerSpecs{"admin": private(path), "about": public("/about")}))
		if got := s.deploy(appFile(1, 1, c.next)); strings.Contains(got, "the protection of route admin") != c.asks {
			t.Errorf("%s: the deploy asks to %q", name, got)
		}
	}
}

func TestDeployAsksBeforeStrangersReachAGuardedTargetElsewhere(t *testing.T) {
	t.Parallel()
	// Each route is "NAME AUTH [HOST]/PATH [BUCKET]".
	routes := func(all ...string) triggerSpecs {
		specs := triggerSpecs{}
		for _, text := range all {
			f := append(strings.Fields(text), "")
			host, path, _ := strings.Cut(f[2], "/")
			spec := wire.TriggerSpec{Auth: f[1], Domains: strings.Fields(host), Route: "/" + path, StaticBucket: f[3]}
			if spec.StaticBucket == "" {
				spec.Function = "f"
			}
			specs[f[0]] = spec
		}
		return specs
	}
	const (
		admin = "admin private a.example/admin"
		site  = "site public a.example/{path*}"
		paid  = "admin private /paid/{path*} files/paid"
	)
	for name, c := range map[string]struct {
		before, after triggerSpecs
		asks          bool
	}{
		"replaced on another host": {routes(admin), routes("all public /{path*}"), true},
		"the first public route":   {routes(admin), routes(admin, "report public /report"), true},
		"its path on another host": {routes(admin, site), routes(admin, site, "all public b.example/{path*}"), true},
		"the wildcard moves away":  {routes(admin, site), routes(admin, "site public /{path*}"), true},
		"guarded there too":        {routes(admin, site), routes(admin, site, "all public /{path*}", "also private /admin"), false},
		"another path":             {routes(admin, site), routes(admin, site, "menu public /menu"), false},
		"renamed":                  {routes(admin, "x public /{path*}"), routes(admin, "y public /{path*}"), false},
		"the whole bucket":         {routes(paid), routes(paid, "all public b.example/x/{path*} files"), true},
		"a part of the folder":     {routes(paid), routes("all public /x/{path*} files/paid/books"), true},
		"another folder":           {routes(paid), routes(paid, "all public /x/{path*} files/paid-for"), false},
	} {
		s := newShop(t)
		s.deploy(appFile(1, 1, c.before))
		if got := s.deploy(appFile(1, 1, c.after)); strings.Contains(got, "the protection of route admin") != c.asks {
			t.Errorf("%s: the deploy asks to %q", name, got)
		}
	}
}

func TestEveryMoveAsksBeforeAHandlerLosesItsKey(t *testing.T) {
	t.Parallel()
	const risk = "handler orders of function f, which would need no key"
	s := newShop(t)
	deploy := func(keyed bool) string {
		spec := appFile(1, 1, triggerSpecs{"web": {Function: "f", Route: "$default", Auth: "public"}})
		f := spec.Functions["f"]
		if keyed {
			f.KeyedHandlers = []string{"orders"}
		} else {
			f.KeylessHandlers = []string{"orders"}
		}
		spec.Functions["f"] = f
		return s.deploy(spec)
	}
	if got := deploy(false) + deploy(true); got != "" {
		t.Errorf("adding a key asks to %s", got)
	}
	back, err := PlanRollback(s.situation(), wire.AppRollback{})
	s.must(err)
	before := s.View()
	s.point("f", 2, 1)
	canary := Risks(before, s.View(), "shop")
	s.point("f", 2, 0)
	for _, got := range []string{back.Steps[0].Risk(), strings.Join(canary, ""), deploy(false)} {
		if !strings.Contains(got, risk) {
			t.Errorf("it asks to %q", got)
		}
	}
}

func TestDeployAsksBeforeItDropsAnIndex(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, step := range [][2]string{
		{`{"byBuyer":{"key":["buyer"]}}`, ""},
		{`{"byBuyer":{"key":["buyer","day"]}}`, "delete the definition [buyer] of index byBuyer of table/orders"},
		{`{"byDay":{"key":["day"]}}`, "delete index byBuyer of table/orders"},
	} {
		spec := appFile(1, 1, nil)
		spec.Sources = map[string]wire.AppSource{"table/orders": {SourceSpec: wire.SourceSpec{Key: []string{"id"}, Indexes: []byte(step[0])}}}
		if got := s.deploy(spec); got != step[1] {
			t.Errorf("%s: the deploy asks to %q", step[0], got)
		}
	}
}
