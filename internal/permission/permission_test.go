package permission

import (
	"slices"
	"strings"
	"testing"
)

func TestParseSaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"table/carts:get,put":            "table/carts: [get, put]",
		"bucket/a@shop/x:y/: [list]":     "bucket/a@shop/x:y/: list",
		"queue/orders":                   "is not KIND/NAME: ACTIONS",
		"queue/a*b: send":                "is not KIND/NAME: ACTIONS",
		"cloud/x: send":                  "the kind must be",
		"queue/shop/orders: send":        "NAME@APP",
		"bucket/a/x/*: get":              "no wildcards",
		"topic/news: receive":            "the actions on a topic are send",
		"bucket/a/x\nqueue/b: send: get": "one line",
	} {
		r, err := Parse(text)
		if err == nil && r.String() != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want %q", text, r, err, want)
		}
	}
}

func TestMatch(t *testing.T) {
	t.Parallel()
	l := List{"bucket/photos/in/: [get, list]", "queue/job-*: send", "table/a@bank: get"}
	for q, want := range map[Request]bool{
		{Kind: "bucket", Name: "photos", Key: "in/1", Action: Get}:  true,
		{Kind: "bucket", Name: "photos", Key: "in/1", Action: Put}:  false,
		{Kind: "bucket", Name: "photos", Key: "in", Action: Scan}:   false,
		{Kind: "bucket", Name: "photos", Action: Describe}:          true,
		{Kind: "bucket", Name: "photos2", Key: "in/1", Action: Get}: false,
		{Kind: "queue", Name: "job-1", Action: Send}:                true,
		{Kind: "queue", Name: "job-1*", Action: Send}:               true,
		{Kind: "queue", Name: "job*", Action: Send}:                 false,
		{Kind: "queue", Name: "job-1", App: "bank", Action: Send}:   false,
		{Kind: "table", Name: "a", App: "bank", Action: Get}:        true,
		{Kind: "table", Name: "a", Action: Get}:                     false,
	} {
		if _, got := l.Match(q); got != want {
			t.Errorf("%+v: got %v", q, got)
		}
	}
}

func TestSuggestionCoversWhatWasUsed(t *testing.T) {
	t.Parallel()
	l := List{"bucket/a/deep/er/: [get, delete]", "topic/idle: send"}
	var used []Request
	for _, q := range []Request{
		{Kind: "bucket", Name: "a", Key: "deep/er/1", Action: Get},
		{Kind: "bucket", Name: "a", Key: "out/1", Action: Put},
		{Kind: "bucket", Name: "a", Action: Describe},
		{Kind: "table", Name: "t", Key: "2026/1", Action: Put},
		{Kind: "table", Name: "t", Key: "x", Action: Get},
		{Kind: "queue", Name: "q", Action: Describe},
		{Kind: "queue", Name: "*", Action: Manage},
		{Kind: "queue", Name: "no such: name", Action: Send},
	} {
		used = append(used, l.Generalize(q))
	}
	want := List{"bucket/a/deep/er/: get", "bucket/a/out/: put", "queue/q: describe", "table/t: [get, put]"}
	if got := Suggest(used); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := l.Unused(used), (List{"bucket/a/deep/er/: delete", "topic/idle: send"}); !slices.Equal(got, want) {
		t.Errorf("unused: got %q, want %q", got, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("bucket/a@shop/x: [get, put]")
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := Parse(text); err == nil && split(r.String()).String() != r.String() {
			t.Errorf("%q becomes %q", text, r)
		}
	})
}
