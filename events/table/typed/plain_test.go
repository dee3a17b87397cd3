package typed

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/table/attribute"
)

func TestPlainKeys(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ key, text, want string }{
		{"id", "ann", `{"id":"ann"}`},
		{"id", "7", `{"id":"7"}`},
		{"id", "null", `{"id":"null"}`},
		{"id", "{a}", `{"id":"{a}"}`},
		{"id", `{"id":"<"}`, `{"id":"<"}`},
		{"id", `{"id":7}`, "id must be a string"},
		{"id", `{"id":"a","b":1}`, "too many attributes"},
		{"id", "\xff", "not UTF-8"},
		{"id:number", "12345678901234567890123456789012345678", `{"id":12345678901234567890123456789012345678}`},
		{"id:number", `{"id":"7"}`, "id must be a number"},
		{"id:binary", "/w==", `{"id":"/w=="}`},
		{"id:binary", "!", "must be in base64"},
		{"a,b:number", `{"b": 1.50, "a": "x"}`, `{"a":"x","b":1.5}`},
		{"a,b:number", `{"a":"x"}`, `lacks b; write the key as {"a":"TEXT","b":NUMBER}`},
		{"a,b:number", "x", "has a sort key"},
	} {
		key, err := ParseKey(strings.Split(tc.key, ","))
		if err != nil {
			t.Fatal(err)
		}
		item, err := key.ParsePlain(tc.text)
		got := PlainJSON(item.Plain())
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("key %s, text %q: got %s, want %s", tc.key, tc.text, got, tc.want)
		}
	}
}

// A listed key is the cursor of the next page, so it must parse to the same key.
func FuzzPlainKey(f *testing.F) {
	f.Add(`{"a":"\u0000/","b":-1e-130}`)
	f.Add(`{"a":"é","b":9.9e125}`)
	key, _ := ParseKey([]string{"a", "b:number"})
	f.Fuzz(func(t *testing.T, text string) {
		item, err := key.ParsePlain(text)
		if err != nil {
			return
		}
		if again, err := key.ParsePlain(PlainJSON(item.Plain())); err != nil || !again.Equal(item) {
			t.Errorf("%v became %v, %v", item, again, err)
		}
	})
}

func TestPlainJSONChangesNoType(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	key := item("ann", 1)
	want := item("ann", 1, "state", "new")
	want["tags"] = attribute.StringSet{"red"}
	want["files"] = attribute.List{attribute.Map{"data": attribute.Binary("\xff")}}
	f.put(want)
	edit := func(from, to string) error {
		w, err := f.table().PutPlain(key, []byte(strings.Replace(PlainJSON(f.get(key).Plain()), from, to, 1)))
		f.must(err)
		_, err = f.WriteEach(f.ctx, []Write{w}, nil)
		return err
	}
	f.must(edit("new", "paid"))
	want["state"] = attribute.String("paid")
	for name, from := range map[string]string{"tags": "red", "files": "/w=="} {
		if err := edit(from, "blue"); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("changing %s: %v", name, err)
		}
	}
	if got := f.get(key); !attribute.Equal(attribute.Map(got), attribute.Map(want)) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}
