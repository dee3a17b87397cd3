package deploy

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

// functionFile describes one function with the given code and routes.
func functionFile(name string, code int, routes ...string) *wire.AppSpec {
	spec := &wire.AppSpec{Only: name, Functions: map[string]wire.AppFunction{name: appFile(code, 1, nil).Functions["f"]}, Triggers: triggerSpecs{}}
	for _, route := range routes {
		spec.Triggers[route] = wire.TriggerSpec{Function: name, Route: "/" + route}
	}
	return spec
}

// undo rolls back a function or the app, and returns what that has confirmed.
func (s *shop) undo(only string) (risks string) {
	s.t.Helper()
	p, err := PlanRollback(s.situation(), wire.AppRollback{Only: only})
	s.must(err)
	for _, step := range p.Steps {
		risks += step.Risk()
	}
	s.release(p)
	return risks
}

func TestFunctionRollbackUndoesItsOwnDeploysInTurn(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for i, mine := range []*wire.AppSpec{functionFile("f", 1), functionFile("f", 2), functionFile("f", 2, "open")} {
		s.deploy(mine)
		s.deploy(functionFile("g", i+1, "theirs"))
	}
	for _, want := range []uint64{2, 1} {
		if risks := s.undo("f"); risks != "" {
			t.Errorf("it asks to %s", risks)
		}
		if s.live("f").GetVersion() != want || !s.View().Trigger("shop", "open").GetPaused() {
			t.Fatalf("want version %d without the new route, got %v", want, s.View().CurrentRelease("shop"))
		}
		if s.live("g").GetVersion() != 3 || s.View().Trigger("shop", "theirs").GetPaused() {
			t.Fatalf("the other function has changed: %v", s.View().CurrentRelease("shop"))
		}
	}
	if p, err := PlanRollback(s.situation(), wire.AppRollback{Only: "f"}); err == nil {
		t.Errorf("a third rollback returns to release %d", p.Restores)
	}
	s.undo("g")
	if s.live("f").GetVersion() != 1 || s.live("g").GetVersion() != 2 {
		t.Errorf("after the other function's rollback: %v", s.View().CurrentRelease("shop"))
	}
}

func TestAppRollbackAsksBeforeItUndoesOtherWork(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		deploys  []*wire.AppSpec // after the app's first
		withdraw func(*shop)
		want     string
	}{
		"the app's deploy": {deploys: []*wire.AppSpec{appFile(2, 2, nil)}},
		"the rest of it":   {deploys: []*wire.AppSpec{appFile(2, 2, nil)}, withdraw: func(s *shop) { s.point("f", 0, 0) }},
		"a new function":   {deploys: []*wire.AppSpec{functionFile("h", 1)}, want: "shop/h, which was deployed on its own"},
		"a hotfix":         {deploys: []*wire.AppSpec{functionFile("g", 2)}, want: "shop/g, which"},
		"a route":          {deploys: []*wire.AppSpec{functionFile("h", 1), functionFile("h", 1, "new")}, want: "shop/h, which"},
		"a later deploy, after an alias's rollback": {
			deploys: []*wire.AppSpec{appFile(2, 1, nil), appFile(2, 2, nil)}, withdraw: func(s *shop) { s.point("f", 0, 0) }, want: "releases 3, 2",
		},
		"a later deploy, after a function's rollback": {
			deploys: []*wire.AppSpec{appFile(2, 1, nil), appFile(2, 2, nil)}, withdraw: func(s *shop) { s.undo("f") }, want: "releases 3, 2",
		},
	} {
		s := newShop(t)
		s.deploy(appFile(1, 1, nil))
		for _, spec := range c.deploys {
			s.deploy(spec)
		}
		if c.withdraw != nil {
			c.withdraw(s)
		}
		if got := s.undo(""); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("to undo %s, it asks to %q, want %q", name, got, c.want)
		}
	}
}

func TestDeployTellsProjectsApart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, first, second, function string
		code                          int
		asks                          bool
	}{
		{"another folder", "acme/all:api", "acme/all:mail", "f", 2, true},
		{"no origin", ":api", ":mail", "f", 2, true},
		{"a new origin", ":api", "acme/all:api", "f", 2, false},
		{"a release that has no folder", "acme/all", "acme/all:api", "f", 2, false},
		{"a rewrite", "acme/all:api", "acme/all:api", "h", 2, false},
		{"no Git, and nothing in common", "", "", "h", 2, true},
		{"no Git, and a rename", "", "", "h", 1, false},
	} {
		s := newShop(t)
		s.deploy(&wire.AppSpec{Project: c.first, Functions: functionFile("f", 1).Functions})
		got := s.deploy(&wire.AppSpec{Project: c.second, Functions: functionFile(c.function, c.code).Functions})
		if strings.Contains(got, "another project") != c.asks {
			t.Errorf("with %s, a deploy asks to %q", c.name, got)
		}
	}
}

func TestDeployAsksBeforeItTakesAnotherProjectsFunction(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deploy(&wire.AppSpec{Project: "acme/shop:.", Functions: functionFile("f", 1).Functions})
	s.deploy(&wire.AppSpec{Project: "acme/blog:.", Only: "g", Functions: functionFile("g", 2).Functions})
	if got := s.deploy(&wire.AppSpec{Project: "acme/shop:.", Functions: appFile(1, 3, nil).Functions}); !strings.Contains(got, "another project") {
		t.Errorf("it asks to %q", got)
	}
}

func TestFunctionRollbackRestoresItsProject(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	from := func(project string, code int) string {
		spec := functionFile("f", code)
		spec.Project = project
		return s.deploy(spec)
	}
	from("acme/shop:.", 1)
	from("acme/blog:.", 2)
	s.undo("f")
	if got := from("acme/blog:.", 3); !strings.Contains(got, "another project") {
		t.Errorf("the second mistake asks to %q", got)
	}
}

func TestPlansAskBeforeTheyOpenARoute(t *testing.T) {
	t.Parallel()
	file := func(auth string, paused bool) *wire.AppSpec {
		spec := functionFile("f", 1)
		spec.Triggers["site"] = wire.TriggerSpec{Function: "f", Route: "/{path*}", Auth: "public"}
		if auth != "" {
			spec.Triggers["admin"] = wire.TriggerSpec{Function: "f", Route: "/admin", Auth: auth, Paused: paused}
		}
		return spec
	}
	const want = "the protection of route admin"
	for _, before := range []string{"", "public"} {
		s := newShop(t)
		s.deploy(file(before, false))
		s.deploy(file("private", false))
		if got := s.undo("f"); !strings.Contains(got, want) {
			t.Errorf("a rollback to %q asks to %q", before, got)
		}
		s.deploy(file("private", false))
		if got := s.deploy(file("private", true)); !strings.Contains(got, want) {
			t.Errorf("a pause in the file asks to %q", got)
		}
	}
}
