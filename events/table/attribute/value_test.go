package attribute

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"
)

// everyType is in the form that the encoder writes.
const everyType = `{"b":{"B":"AP8="},"bs":{"BS":["","AQ=="]},"f":{"BOOL":false},"l":{"L":[{"S":""},{"L":[]}]},` +
	`"m":{"M":{"e":{"M":{}},"t":{"BOOL":true}}},"n":{"N":"-1.5"},"ns":{"NS":["0","120"]},"s":{"S":"é"},` +
	`"ss":{"SS":["a","b"]},"z":{"NULL":true}}`

func number(t rapid.TB, text string) Number {
	t.Helper()
	n, err := ParseNumber(text)
	if err != nil {
		t.Fatalf("ParseNumber(%q): %v", text, err)
	}
	return n
}

func decode(t rapid.TB, text string) Item {
	t.Helper()
	var item Item
	if err := json.Unmarshal([]byte(text), &item); err != nil {
		t.Fatalf("decode %s: %v", text, err)
	}
	return item
}

// wantRefusal requires a short *Error whose message contains want.
func wantRefusal(t *testing.T, err error, want string) {
	t.Helper()
	refusal, ok := errors.AsType[*Error](err)
	if !ok || !strings.Contains(refusal.Message, want) {
		t.Fatalf("got %v, want an *Error with %q", err, want)
	}
	if len(refusal.Message) > 400 {
		t.Errorf("the message has %d bytes", len(refusal.Message))
	}
}

// nested returns lists around a null, which is at the given depth.
func nested(depth int) Value {
	if depth == 1 {
		return Null{}
	}
	return List{nested(depth - 1)}
}

// The generators use few symbols, so that values often share a prefix.

func anyString(t *rapid.T) String {
	runes := rapid.SampledFrom([]rune{0, 1, 2, 3, '0', '2', 'a', '"', 'é', 0xFFFF, utf8.MaxRune})
	return String(rapid.StringOfN(runes, 0, 5, -1).Draw(t, "string"))
}

func anyBinary(t *rapid.T) Binary {
	return Binary(rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 9, 10, 16, 0x80, 0xFF}), 0, 5).Draw(t, "binary"))
}

func anyNumber(t *rapid.T) Number {
	mantissa := rapid.StringMatching(`-?(0|[19]\.[019]{0,3}|[1-9]\.[0-9]{30,37})`).Draw(t, "mantissa")
	exponent := rapid.OneOf(rapid.IntRange(-2, 2), rapid.IntRange(minExponent, maxExponent)).Draw(t, "exponent")
	return number(t, fmt.Sprintf("%se%d", mantissa, exponent))
}

func anySet[E comparable](t *rapid.T, element func(*rapid.T) E) []E {
	return rapid.SliceOfNDistinct(rapid.Custom(element), 1, 3, rapid.ID).Draw(t, "set")
}

func anyValue(t *rapid.T) Value {
	switch rapid.IntRange(0, 9).Draw(t, "type") {
	case 0:
		return anyString(t)
	case 1:
		return anyNumber(t)
	case 2:
		return anyBinary(t)
	case 3:
		return Bool(rapid.Bool().Draw(t, "bool"))
	case 4:
		return List(rapid.SliceOfN(rapid.Custom(anyValue), 0, 3).Draw(t, "list"))
	case 5:
		return Map(anyItem(t))
	case 6:
		return StringSet(anySet(t, anyString))
	case 7:
		return NumberSet(anySet(t, anyNumber))
	case 8:
		return BinarySet(anySet(t, anyBinary))
	}
	return Null{}
}

func anyItem(t *rapid.T) Item {
	item := Item{}
	for range rapid.IntRange(0, 4).Draw(t, "attributes") {
		item[string(anyString(t))] = anyValue(t)
	}
	return item
}

func TestSizeFollowsDynamoDB(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{
		`{"S":"é"}`:                2,
		`{"B":"AP8="}`:             2,
		`{"BOOL":false}`:           1,
		`{"NULL":true}`:            1,
		`{"N":"0"}`:                1,
		`{"N":"15"}`:               2,
		`{"N":"1.5"}`:              3,
		`{"N":"-1500"}`:            3,
		`{"N":"0.015"}`:            3,
		`{"L":[{"S":"ab"}]}`:       6,
		`{"M":{"key":{"S":"ab"}}}`: 9,
		`{"SS":["a","bc"]}`:        3,
		`{"NS":["1","2"]}`:         4,
		`{"BS":["AQ=="]}`:          1,
	} {
		if got := decode(t, `{"name":`+text+`}`).Size() - len("name"); got != want {
			t.Errorf("%s has size %d, want %d", text, got, want)
		}
	}
}

func TestEqualComparesTypeAndContent(t *testing.T) {
	t.Parallel()
	one := NumberFromInt(1)
	distinct := []Value{
		nil, String("1"), Binary("1"), one, Bool(true), Bool(false),
		Null{},
		List{},
		Map{},
		List{one, Null{}},
		List{Null{}, one},
		Map{"a": one},
		Map{"a": List{}},
		Map{"b": one},
		StringSet{"1"},
		StringSet{"2"},
		StringSet{"1", "2"},
		BinarySet{"1"},
		NumberSet{one},
	}
	for i, a := range distinct {
		for j, b := range distinct {
			if got := Equal(a, b); got != (i == j) {
				t.Errorf("Equal(%#v, %#v) = %v", a, b, got)
			}
		}
	}
	unsorted := StringSet{"b", "a"}
	if !Equal(unsorted, StringSet{"a", "b"}) || unsorted[0] != "b" {
		t.Error("Equal must ignore the order of a set, and keep it")
	}
	if Item(nil).Equal(Item{}) {
		t.Error("no item equals an empty item")
	}
}

func TestCompareNeedsOneOrderedType(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]Value{{String("a"), Binary("a")}, {Bool(true), Bool(true)}, {nil, nil}, {Number{}, nil}} {
		if _, ok := Compare(pair[0], pair[1]); ok {
			t.Errorf("%#v has an order", pair)
		}
	}
}

func TestCheckLimitsAcceptsTheLimitAndNoMore(t *testing.T) {
	t.Parallel()
	large := String(strings.Repeat("x", MaxItemBytes-1))
	for _, item := range []Item{{"a": large}, {"a": nested(MaxDepth)}} {
		if err := item.CheckLimits(); err != nil {
			t.Error(err)
		}
	}
	wantRefusal(t, Item{"ab": large}.CheckLimits(), "Item size has exceeded the maximum allowed size")
	wantRefusal(t, Item{"a": nested(MaxDepth + 1)}.CheckLimits(), "Nesting Levels have exceeded")
	wantRefusal(t, Item{"": Null{}}.CheckLimits(), "Empty attribute name")
	wantRefusal(t, Item{string(large[:MaxNameBytes+1]): Null{}}.CheckLimits(), "Attribute name is too large")
}

func TestPlainDropsTheTypes(t *testing.T) {
	t.Parallel()
	const want = `{"b":"AP8=","bs":["","AQ=="],"f":false,"l":["",[]],"m":{"e":{},"t":true},"n":-1.5,"ns":[0,120],"s":"é","ss":["a","b"],"z":null}`
	got, err := json.Marshal(decode(t, everyType).Plain())
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestExcerptKeepsCharactersWhole(t *testing.T) {
	t.Parallel()
	if got := Excerpt(strings.Repeat("é", 1000)); got != strings.Repeat("é", 127)+"..." {
		t.Errorf("got %q", got)
	}
}
