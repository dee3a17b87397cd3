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
		s.deploy(appFile(1, 1, triggerSpecs{"admin": private(path)}))
		if got := s.deploy(appFile(1, 1, c.next)); strings.Contains(got, "the protection of route admin") != c.asks {
			t.Errorf("%s: the deploy asks to %q", name, got)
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
