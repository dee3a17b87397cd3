package rest

import (
	"net/url"
	"strings"
	"testing"
)

func TestQueryNamesItsFirstMistake(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "", "n=9&seq=7&on=true&wait=0s&since=5m": "", "since=2026-01-02T03:04:05Z": "",
		"n=0": "n", "n=10&on=1": "n", "seq=-1": "seq", "on=1": "on", "wait=-1s": "wait", "since=noon": "since",
	} {
		values, _ := url.ParseQuery(text)
		q, got := &Query{Values: values}, ""
		q.Int("n", 1, 1, 9)
		q.Uint("seq")
		q.Bool("on")
		q.Duration("wait", -1)
		q.Time("since")
		if q.Err != nil {
			got, _, _ = strings.Cut(q.Err.Error(), " ")
		}
		if got != want {
			t.Errorf("%q: got %v", text, q.Err)
		}
	}
}
