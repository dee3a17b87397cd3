package typed

import (
	"errors"
	"testing"

	"github.com/covey-dev/covey/events/table/attribute"
)

func TestAScanShowsItsMomentOrFails(t *testing.T) {
	t.Parallel()
	remove := func(f *fixture, s int) {
		w, err := f.table().Delete(item("a", s))
		f.must(err)
		_, err = f.WriteEach(f.ctx, []Write{w}, nil)
		f.must(err)
	}
	// The first page has the items 10 and 20.
	for name, c := range map[string]struct {
		meanwhile func(*fixture)
		want      error
	}{
		"nothing":                   {func(*fixture) {}, nil},
		"new items":                 {func(f *fixture) { f.put(item("a", 5), item("a", 25), item("a", 26), item("a", 99), item("b", 1)) }, nil},
		"changes to what was read":  {func(f *fixture) { f.put(item("a", 10, "n", 1)); remove(f, 20) }, nil},
		"a transfer":                {func(f *fixture) { f.put(item("a", 10, "n", -1), item("a", 50, "n", 1)) }, ErrChanged},
		"a deletion":                {func(f *fixture) { remove(f, 50) }, ErrChanged},
		"a move to a key ahead":     {func(f *fixture) { remove(f, 30); f.put(item("a", 35)) }, ErrChanged},
		"a move to a key behind":    {func(f *fixture) { remove(f, 30); f.put(item("a", 15)) }, ErrChanged},
		"an item that is recreated": {func(f *fixture) { remove(f, 40); f.put(item("a", 40, "n", 1)) }, ErrChanged},
	} {
		f := newFixture(t, `{"byN": {"key": ["n:number"]}}`)
		for s := 10; s <= 50; s += 10 {
			f.put(item("a", s, "n", 0))
		}
		before := f.all(Query{})
		q := Query{Limit: 2, Moment: new(Moment)}
		var got []attribute.Item
		var err error
		for pages := 0; pages == 0 || q.After != nil; pages++ {
			if pages == 1 {
				c.meanwhile(f)
			}
			var page Page
			page, err = f.Query(f.ctx, f.table(), q)
			got = append(got, page.Items...)
			q.After = page.LastKey
		}
		if !errors.Is(err, c.want) || err == nil && text(got) != text(before) {
			t.Errorf("%s: got %s, %v; want %v", name, text(got), err, c.want)
		}
	}
}
