package arn

import (
	"testing"
)

func TestEveryFormOfAFunctionsName(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][3]string{
		"f":                              {"", "f", ""},
		"shop/f:3":                       {"shop", "f", "3"},
		"123456789012:f":                 {"", "f", ""},
		"shop:function:f:canary":         {"shop", "f", "canary"},
		New("lambda", "function:f:live"): {"", "f", "live"},
	} {
		if app, name, qualifier, err := ParseFunction(text); err != nil || [3]string{app, name, qualifier} != want {
			t.Errorf("%s: got %q, %q, %q, %v; want %q", text, app, name, qualifier, err, want)
		}
	}
	for _, text := range []string{"", "/f", "a/b/c", "f:1:2", "arn", New("sqs", "function:f")} {
		if _, _, _, err := ParseFunction(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
