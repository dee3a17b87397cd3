package expression

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events/table/attribute"
)

// stored is the item of most tests. No error may contain its word "secret".
const stored = `{"s":{"S":"secret"},"u":{"S":"é𝄞"},"n":{"N":"2"},"b":{"B":"AQID"},"t":{"BOOL":true},"z":{"NULL":true},
	"l":{"L":[{"N":"0"},{"N":"1"},{"M":{"k":{"N":"2"}}}]},"m":{"M":{"k":{"N":"1"},"a.b":{"S":"secret"}}},
	"ss":{"SS":["sec","x"]},"ns":{"NS":["1","2"]},"bs":{"BS":["AQ=="]}}`

const constants = `{":1":{"N":"1"},":2":{"N":"2.0"},":3":{"N":"3"},":max":{"N":"9e125"},":s":{"S":"sec"},":type":{"S":"NS"},
	":b":{"B":"AQ=="},":t":{"BOOL":true},":z":{"NULL":true},":l":{"L":[{"N":"3"}]},":none":{"L":[]},":m":{"M":{"k":{"N":"2"}}},
	":ss":{"SS":["x","y"]},":ns":{"NS":["2","1"]},":bs":{"BS":["Ag=="]}}`

func decode(t rapid.TB, text string) attribute.Item {
	t.Helper()
	var item attribute.Item
	if err := json.Unmarshal([]byte(text), &item); err != nil {
		t.Fatalf("decode %s: %v", text, err)
	}
	return item
}

// plain prints an item without its types. A round trip through storage sorts its sets.
func plain(t *testing.T, item attribute.Item) string {
	t.Helper()
	if item == nil {
		return "null"
	}
	sorted, err := attribute.Unmarshal(attribute.Marshal(item))
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(sorted.Plain())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func newParser(t rapid.TB) *Parser {
	t.Helper()
	p, err := NewParser(map[string]string{"#n": "n", "#dot": "a.b"}, decode(t, constants))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// wantRefusal requires a short *attribute.Error whose message contains want.
func wantRefusal(t rapid.TB, text string, err error, want string) {
	t.Helper()
	refusal, ok := errors.AsType[*attribute.Error](err)
	if !ok || !strings.Contains(refusal.Message, want) {
		t.Errorf("%s: got %v, want an error with %q", attribute.Excerpt(text), err, want)
		return
	}
	if len(refusal.Message) > 1000 {
		t.Errorf("%s: the message has %d bytes", attribute.Excerpt(text), len(refusal.Message))
	}
}

func TestPlaceholdersMustBeValid(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		names  map[string]string
		values attribute.Item
		want   string
	}{
		{names: map[string]string{}, want: "ExpressionAttributeNames must not be empty"},
		{values: attribute.Item{}, want: "ExpressionAttributeValues must not be empty"},
		{names: map[string]string{"a": "a"}, want: `ExpressionAttributeNames contains invalid key: Syntax error; key: "a"`},
		{names: map[string]string{"#": "a"}, want: `key: "#"`},
		{names: map[string]string{"#a": ""}, want: "Empty attribute name for key #a"},
		{names: map[string]string{"#a": strings.Repeat("a", 1<<16)}, want: "too large for key #a"},
		{names: map[string]string{"#" + strings.Repeat("a", 255): "a"}, want: "size of key: 256"},
		{values: attribute.Item{":a-b": attribute.Null{}}, want: `ExpressionAttributeValues contains invalid key: Syntax error; key: ":a-b"`},
	} {
		_, err := NewParser(c.names, c.values)
		wantRefusal(t, "NewParser", err, c.want)
	}
}

func TestPlaceholdersMustBeUsed(t *testing.T) {
	t.Parallel()
	p, err := NewParser(map[string]string{"#a": "a", "#b": "b"}, attribute.Item{":v": attribute.Null{}})
	if err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, "no expression", p.Finish(), "ExpressionAttributeNames can only be specified when using expressions")
	for _, c := range []struct{ text, want string }{
		{"a = b", "Value provided in ExpressionAttributeNames unused in expressions: keys: {#a, #b}"},
		{"#a = #b", "Value provided in ExpressionAttributeValues unused in expressions: keys: {:v}"},
	} {
		if _, err := p.Condition("FilterExpression", c.text); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, c.text, p.Finish(), c.want)
	}
	if _, err := p.Update("SET a = :v"); err != nil {
		t.Fatal(err)
	}
	if err := p.Finish(); err != nil {
		t.Error(err)
	}
}

func TestValuesNeedAnExpression(t *testing.T) {
	t.Parallel()
	p, err := NewParser(nil, attribute.Item{":v": attribute.Null{}})
	if err != nil {
		t.Fatal(err)
	}
	const prefix = "ExpressionAttributeValues can only be specified when using expressions: "
	wantRefusal(t, "put", p.Finish(), prefix+"ConditionExpression is null")
	wantRefusal(t, "scan", p.Finish("FilterExpression"), prefix+"FilterExpression is null")
	wantRefusal(t, "update", p.Finish("UpdateExpression", "ConditionExpression"), prefix+"UpdateExpression and ConditionExpression are null")
}

func TestNilExpressionsDoNothing(t *testing.T) {
	t.Parallel()
	var condition *Condition
	var update *Update
	var projection *Projection
	item := decode(t, stored)
	if !condition.Matches(nil) || !projection.Apply(item).Equal(item) {
		t.Error("a nil condition or projection has an effect")
	}
	if got, err := update.Apply(item); err != nil || !got.Equal(item) {
		t.Errorf("a nil update gives %v, %v", got, err)
	}
	if update.UpdatedOld(item) != nil || update.UpdatedNew(item) != nil {
		t.Error("a nil update has targets")
	}
	for _, names := range [][]string{condition.Attributes(), projection.Attributes(), update.Targets(), update.Reads()} {
		if names != nil {
			t.Errorf("a nil expression names %v", names)
		}
	}
}
