package invocation

import (
	"fmt"
	"strings"
	"testing"
)

func FuzzLambdaName(f *testing.F) {
	for _, seed := range []string{"fn", "fn:live", "app/fn:1", "arn:aws:lambda:r:123456789012:function:fn:1", ":::", "123456789012:fn"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		app, name, _, err := lambdaName(text)
		if err == nil && (name == "" || strings.Contains(string(name), ":")) {
			t.Errorf("%q is %q/%q", text, app, name)
		}
	})
}

func TestLambdaNameForms(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"fn":                       " fn ",
		"fn:live":                  " fn live",
		"fn:$LATEST":               " fn $LATEST",
		"123456789012:fn":          " fn ",
		"123456789012:function:fn": " fn ",
		"arn:aws:lambda:eu-central-1:123456789012:function:fn":   " fn ",
		"arn:aws:lambda:eu-central-1:123456789012:function:fn:3": " fn 3",
		"arn:aws:lambda:eu-central-1:shop:function:fn":           "shop fn ",
		"shop:function:fn:live":                                  "shop fn live",
		"shop/fn":                                                "shop fn ",
		"shop/fn:2":                                              "shop fn 2",
	} {
		app, name, qualifier, err := lambdaName(text)
		if got := fmt.Sprintf("%s %s %s", app, name, qualifier); err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"", "a:b:c", "arn:aws:s3:::bucket", "arn:aws:lambda:r:1:layer:x", "/fn", "shop/", "a/b/c", ":fn"} {
		if _, name, _, err := lambdaName(text); err == nil {
			t.Errorf("%q passes as %q", text, name)
		}
	}
}
