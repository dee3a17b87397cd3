package typed

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
)

// selects says by comparing values whether a test of the sort key is true.
func selects(test expression.KeyTest, v attribute.Value) bool {
	first, _ := attribute.Compare(v, test.Values[0])
	last, _ := attribute.Compare(v, test.Values[len(test.Values)-1])
	return map[expression.Operator]bool{
		expression.Equal: first == 0, expression.Between: first >= 0 && last <= 0,
		expression.Less: first < 0, expression.LessOrEqual: first <= 0,
		expression.Greater: first > 0, expression.GreaterOrEqual: first >= 0,
		expression.BeginsWith: strings.HasPrefix(string(v.(attribute.String)), string(test.Values[0].(attribute.String))),
	}[test.Operator]
}

func TestKeyConditionsSelectWhatComparisonsDo(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	f.name = "words"
	f.control.Source(&clusterpb.Source{Kind: "table", App: "shop", Name: f.name, Key: []string{"p", "word"}, Indexes: `{"same": {"key": ["p", "word"]}}`})
	letters := []string{"", "\x00", "\x01", ".", "a", "\U0010FFFF"}
	var words []attribute.Value
	var items []attribute.Item
	for _, a := range letters[1:] {
		for _, b := range letters {
			words = append(words, attribute.String(a+b))
			items = append(items, attribute.Item{"p": attribute.String("this"), "word": attribute.String(a + b)})
		}
	}
	f.put(items...)
	f.put(attribute.Item{"p": attribute.String("other"), "word": attribute.String("a")})
	operators := []expression.Operator{
		expression.Equal, expression.Between, expression.Less, expression.LessOrEqual, expression.Greater, expression.GreaterOrEqual, expression.BeginsWith,
	}
	rapid.Check(t, func(t *rapid.T) {
		f.t = t
		test := expression.KeyTest{Attribute: "word", Operator: rapid.SampledFrom(operators).Draw(t, "operator")}
		test.Values = append(test.Values, rapid.SampledFrom(words).Draw(t, "value"))
		if test.Operator == expression.Between {
			test.Values = append(test.Values, rapid.SampledFrom(words).Draw(t, "high"))
		}
		q := Query{
			Index: rapid.SampledFrom([]string{"", "same"}).Draw(t, "index"), Reverse: rapid.Bool().Draw(t, "reverse"), Limit: rapid.IntRange(0, 4).Draw(t, "limit"),
			Keys: expression.KeyCondition{test, {Attribute: "p", Operator: expression.Equal, Values: []attribute.Value{attribute.String("this")}}},
		}
		want := slices.DeleteFunc(slices.Clone(items), func(it attribute.Item) bool { return !selects(test, it["word"]) })
		if q.Reverse {
			slices.Reverse(want)
		}
		if got := f.all(q); text(got) != text(want) {
			t.Fatalf("got\n%q\nwant\n%q", text(got), text(want))
		}
	})
}

func TestSegmentsDivideAScan(t *testing.T) {
	t.Parallel()
	f := newFixture(t, byPhase)
	var items []attribute.Item
	for i := range 200 {
		items = append(items, item(fmt.Sprint(i), i, "phase", fmt.Sprint(i)))
	}
	f.put(items...)
	for _, index := range []string{"", "byPhase"} {
		var got []attribute.Item
		for segment := range 7 {
			part := f.all(Query{Index: index, Segment: segment, Segments: 7, Limit: 9})
			if len(part) < 10 {
				t.Errorf("segment %d has only %d items", segment, len(part))
			}
			got = append(got, part...)
		}
		if unordered(got) != unordered(items) {
			t.Errorf("the segments of index %q have %d items", index, len(got))
		}
	}
}

// A program that never asks for a second page relies on getting everything up to 1 MB.
func TestPageEndsByDynamoDBsRuleOnly(t *testing.T) {
	t.Parallel()
	f := newFixture(t, `{"small": {"key": ["p"], "include": []}}`)
	var items []attribute.Item
	for i := range 2500 {
		items = append(items, item("a", i, "data", strings.Repeat("x", 500)))
	}
	f.put(items...)
	page, err := f.Query(f.ctx, f.table(), Query{})
	f.must(err)
	if over := page.Bytes - pageBytes; over < 0 || over > 520 || page.LastKey == nil {
		t.Errorf("a page has %d items of %d bytes", len(page.Items), page.Bytes)
	}
	page, err = f.Query(f.ctx, f.table(), Query{Index: "small"})
	f.must(err)
	if len(page.Items) != len(items) || page.LastKey != nil || page.Items[0]["data"] != nil {
		t.Errorf("a page of keys has %d items, such as %v", len(page.Items), page.Items[0].Plain())
	}
}

func TestStartKeyMustLieInTheQuery(t *testing.T) {
	t.Parallel()
	f := newFixture(t, byPhase)
	f.put(item("mine", 1), item("theirs", 1))
	keys := expression.KeyCondition{{Attribute: "p", Operator: expression.Equal, Values: []attribute.Value{attribute.String("mine")}}}
	for name, q := range map[string]Query{
		"another partition":    {Keys: keys, After: item("theirs", 0)},
		"another attribute":    {Keys: keys, After: item("mine", 0, "x", 1)},
		"half a key":           {After: attribute.Item{"p": attribute.String("mine")}},
		"without an index key": {Index: "byPhase", After: item("mine", 1)},
	} {
		if _, err := f.Query(f.ctx, f.table(), q); !strings.Contains(fmt.Sprint(err), "starting key") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLongestKeysFit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	f.name = "long"
	f.control.Source(&clusterpb.Source{Kind: "table", App: "shop", Name: f.name, Key: []string{"p", "b:binary"}, Indexes: `{"i": {"key": ["p", "t"]}}`})
	longest := attribute.Item{
		"p": attribute.String(strings.Repeat("p", 2048)), "b": attribute.Binary(make([]byte, 1024)), "t": attribute.String(make([]byte, 1024)),
	}
	f.put(longest)
	if got := f.all(Query{Index: "i"}); len(got) != 1 || !got[0].Equal(longest) {
		t.Errorf("the index has %d items", len(got))
	}
}

func FuzzDefinition(f *testing.F) {
	f.Add("a:b:string", "n:number", `{"i": {"key": ["a:b:string", "x:binary"], "local": true, "include": []}}`)
	f.Fuzz(func(t *testing.T, partition, sort, indexes string) {
		d, err := DefinitionOf(&clusterpb.Source{Key: []string{partition, sort}, Indexes: indexes})
		if err != nil {
			return
		}
		var stored clusterpb.Source
		d.CopyTo(&stored)
		again, err := DefinitionOf(&stored)
		if err != nil || fmt.Sprint(again) != fmt.Sprint(d) {
			t.Errorf("%v became %v, %v", d, again, err)
		}
	})
}
