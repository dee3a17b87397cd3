package expression

import (
	"testing"

	"github.com/covey-dev/covey/events/table/attribute"
)

// only returns the named attributes of item.
func only(item attribute.Item, names []string) attribute.Item {
	selected := attribute.Item{}
	for _, name := range names {
		if v, ok := item[name]; ok {
			selected[name] = v
		}
	}
	return selected
}

func TestProjectionsSelectPaths(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"#n, t, x":                    `{"n":2,"t":true}`,
		"m.k, m.x":                    `{"m":{"k":1}}`,
		"l[2].k, l[2147483647], l[0]": `{"l":[0,{"k":2}]}`,
		"m[0], l[2].x, n.k":           `{}`,
	} {
		p, err := newParser(t).Projection(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := plain(t, p.Apply(decode(t, stored))); got != want {
			t.Errorf("%s gives %s, want %s", text, got, want)
		}
		if got := p.Apply(nil); got != nil {
			t.Errorf("%s gives %v for no item", text, got)
		}
	}
}

func TestProjectionOfTakesNamesLiterally(t *testing.T) {
	t.Parallel()
	p, err := ProjectionOf([]string{"t", "m.k", "l[0]", "name", "n"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := plain(t, p.Apply(decode(t, stored))), `{"n":2,"t":true}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, names := range [][]string{{}, {""}, {"n", "t", "n"}} {
		if _, err := ProjectionOf(names); err == nil {
			t.Errorf("%q is accepted", names)
		}
	}
}

func TestProjectionsAreChecked(t *testing.T) {
	t.Parallel()
	const advice = " with each other; must remove or rewrite one of these paths; "
	for text, want := range map[string]string{
		"!!! INVALID !!!": `Invalid ProjectionExpression: Syntax error; token: "!", near: "!!"`,
		"a,":              `token: "<EOF>", near: ","`,
		":1":              `token: ":1"`,
		"a, name":         "reserved keyword: name",
		"n, #n":           "overlap" + advice + "path one: [n], path two: [n]",
		"a.b, a":          "overlap" + advice + "path one: [a, b], path two: [a]",
		"a, a[1]":         "overlap" + advice + "path one: [a], path two: [a, [1]]",
		"a.b, a[1]":       "conflict" + advice + "path one: [a, b], path two: [a, [1]]",
	} {
		_, err := newParser(t).Projection(text)
		wantRefusal(t, text, err, want)
	}
}

func FuzzProjection(f *testing.F) {
	f.Add("#n, l[2].k, l[0], m.#dot")
	item := decode(f, stored)
	parser := newParser(f)
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parser.Projection(text)
		if err != nil {
			wantRefusal(t, text, err, "")
			return
		}
		if !p.Apply(item).Equal(p.Apply(only(item, p.Attributes()))) {
			t.Errorf("%s reads more than %v", text, p.Attributes())
		}
	})
}
