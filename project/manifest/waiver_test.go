package manifest

import (
	"slices"
	"strings"
	"testing"
)

func TestTheLineOfARefusalWaivesItAndKeepsTheOtherWaivers(t *testing.T) {
	t.Parallel()
	hazards := []Hazard{{Name: "publish:a, [b] #1.sql", OfPath: true}, {Name: "AI"}, {Name: "volume:/data", OfPath: true}}
	err := CheckWaived([]string{"AI"}, hazards...)
	if err == nil {
		t.Fatal("nothing was refused")
	}
	m, err := Parse(FileName, []byte(err.Error()[strings.LastIndex(err.Error(), "\n"):]))
	if err != nil {
		t.Fatal(err)
	}
	if err := CheckWaived(m.Waive, hazards...); err != nil || !slices.Contains(m.Waive, "AI") {
		t.Errorf("with %q: %v", m.Waive, err)
	}
}

func TestOnlyAPathCanBeWaivedByAPattern(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		hazard Hazard
		waiver string
		want   bool
	}{
		{Hazard{Name: "publish:docs/a/b.sql", OfPath: true}, "publish:docs/**/*.sql", true},
		{Hazard{Name: "publish:docs/a/b.key", OfPath: true}, "publish:docs/**/*.sql", false},
		{Hazard{Name: "publish:a.key", OfPath: true}, "package:a.key", false},
		{Hazard{Name: "publish:a.key", OfPath: true}, "*", false},
		{Hazard{Name: "allowedRoles:/api/admin"}, "allowedRoles:/api/*", false},
	} {
		if got := c.hazard.WaivedBy([]string{c.waiver}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
