package manifest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

// published describes the routes that an app deploys, or its error. implied may be nil.
func published(a *App, implied *Implied) string {
	spec, err := a.Spec()
	if err != nil {
		return err.Error()
	}
	if implied != nil {
		a.Imply(&spec, "f", implied)
	}
	if err := a.Publish(&spec); err != nil {
		return err.Error()
	}
	var all []string
	for _, t := range spec.Triggers {
		if t.Route != "" {
			all = append(all, fmt.Sprint(t.Route, " ", t.Auth, t.Domains))
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func TestOnlyAListedRouteIsPublic(t *testing.T) {
	t.Parallel()
	twoHosts := &Implied{Routes: map[string]Route{"r": {Pattern: "GET /x", Domains: []string{"a.example", "b.example"}}}}
	twoHosts.AddTrigger("smuggled", wire.TriggerSpec{Route: "/y", Auth: "public"})
	keyless := &Implied{Routes: map[string]Route{"r": {Pattern: "$default"}}, Keyless: []Handler{{Name: "h", Route: "GET /h"}}}
	const site = "domains: [a.example]\npublic: a.example/{path*} -> f\n"
	for _, c := range []struct {
		own     string
		implied *Implied
		want    string
	}{
		{"domains: [a.example]", nil, "$default private[a.example]"},
		{"domains: [a.example]\npublic:\n", nil, "$default private[a.example]"},
		{site, nil, "$default public[a.example]"},
		{site + "triggers: {r: {route: /x}}", nil, "/x private[a.example]"},
		{site + "triggers: {r: {route: /x, domains: [b.example]}}", nil, "/x private[b.example]"},
		{site + "triggers: {r: {route: /x, staticDir: public}}", nil, "$default public[a.example], /x private[a.example]"},
		{site + "triggers: {f.default: {route: $default}}", twoHosts, "$default private[a.example]"},
		{"public: [GET a.example/x -> g, a.example/x -> f, GET /x -> f]", twoHosts, "GET /x private[a.example b.example]"},
		{"public: GET a.example/x -> f", twoHosts, "GET /x private[b.example], GET /x public[a.example]"},
		{"public: GET /h -> f.h", keyless, "$default private[]"},
		{"public: ['/{path*} -> f', GET /h -> f.h]", keyless, "$default public[]"},
		{site, keyless, "  GET a.example/h -> f.h"},
	} {
		a, err := ParseApp(FileName, []byte("name: f\n"+c.own), "")
		if err != nil {
			t.Fatal(err)
		}
		if got := published(a, c.implied); !slices.Contains(strings.Split(got, "\n"), c.want) {
			t.Errorf("%s: got %s, want %s", c.own, got, c.want)
		}
	}
}

func TestATranslationCannotPublish(t *testing.T) {
	t.Parallel()
	const listed = "public: /x -> f\n"
	override := func(settings string) string { return "functions: {f: {triggers: {r: {" + settings + "}}}}" }
	for _, c := range []struct{ settings, guard, own, want string }{
		{"", "", "", "/x private"},
		{"", "", listed, "/x public"},
		{"", "a firewall", listed, "/x private"},
		{"", "", listed + override("auth: private"), "/x private"},
		{"", "", override("authorizer: g"), "/x authorizer"},
		{"", "a firewall", override("auth: public"), "/x private"},
		{"", "a firewall", listed + override("auth: public"), "/x public"},
		{"", "a firewall", override("route: /y, auth: public"), "/y public"},
		{"domains: [a.example]", "", override("route: /y, auth: public"), "/y private"},
		{"authorizer: policy", "", "", "/x private"},
		{"authorizer: policy", "", "public: /x -> f behind policy", "/x authorizer"},
		{"", "", "public: /x -> f behind policy", "/x private"},
		{"auth: public", "", listed, "cannot set auth"},
	} {
		translation := Translation{Text: []byte(override("route: /x, " + c.settings)), Proposals: map[string]Proposal{"r": {Guard: c.guard}}}
		result, err := ParseTranslated(FileName, []byte("stacks: {a: {template: t}}\n"+c.own), "", translation)
		got := fmt.Sprint(err)
		if err == nil {
			got = published(result.App, nil)
			if own, err := ParseApp(FileName, result.Text, ""); err != nil || published(own, nil) != got {
				t.Errorf("%+v: without its stacks, the app differs: %v\n%s", c, err, result.Text)
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestAChangedPolicyMustBeListedAgain(t *testing.T) {
	t.Parallel()
	for revision, want := range map[string]string{"@1": "/x authorizer[]", "@2": "/x private[]"} {
		text := "functions: {f: {triggers: {r: {route: /x, authorizer: policy}}}}"
		translation := Translation{Text: []byte(text), Proposals: map[string]Proposal{"r": {Revision: revision}}}
		result, err := ParseTranslated(FileName, []byte("stacks: {a: {template: t}}\npublic: /x -> f behind policy@1"), "", translation)
		if err != nil || published(result.App, nil) != want {
			t.Errorf("%s: %v, want %s", revision, err, want)
		}
	}
}

func TestTheListGrowsOnlyInItsProfile(t *testing.T) {
	t.Parallel()
	const line = "*.a.example/{path*} -> f"
	for _, text := range []string{
		"# one\nprofiles: {test: {}, live: {}}",
		`{"profiles": {"test": {}, "live": {}}}`,
		"profiles:\n  live: &all {memory: 1GiB}\n  test: *all\n",
		"# one\npublic:\n- /a -> f # two\n# three\n- /b -> f\n# four\n\nprofiles:\n  # five\n  test:\n    public: /c -> f\n  live: {} # six\n  # seven\n\n# eight\nname: f\n",
	} {
		for _, profile := range []string{"", "test"} {
			edited, err := AddPublic(FileName, []byte(text), profile, []string{line, line})
			if err != nil || strings.Count(string(edited), "#") != strings.Count(text, "#") || strings.Count(string(edited), "->") != strings.Count(text, "->")+1 {
				t.Fatalf("in the profile %q: %v\n%s", profile, err, edited)
			}
			for other, want := range map[string]bool{profile: true, "live": profile == ""} {
				if a, err := ParseApp(FileName, edited, other); err != nil || a.Lists(line) != want {
					t.Errorf("the profile %q reads it wrongly: %v\n%s", other, err, edited)
				}
			}
		}
	}
}
