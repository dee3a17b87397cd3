package manifest

import (
	"fmt"
	"testing"
)

func TestDomainsNeverBypassAPrivateRoute(t *testing.T) {
	t.Parallel()
	for triggers, want := range map[string]string{
		`{}`:                                     "map[f.default:$default public [a.example]]",
		`{r: {route: /x}}`:                       "map[r:/x private [a.example]]",
		`{r: {route: /x, domains: [b.example]}}`: "map[r:/x private [b.example]]",
		`{r: {route: /x, staticDir: public}}`:    "map[f.default:$default public [a.example] r:/x private [a.example]]",
	} {
		m, err := Parse(FileName, []byte("domains: [a.example]\ntriggers: "+triggers))
		if err == nil {
			err = m.RouteDomains("f")
		}
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		for name, r := range m.Triggers {
			got[name] = fmt.Sprintf("%s %s %v", r.Route, r.Auth, r.Domains)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", triggers, got, want)
		}
	}
}
