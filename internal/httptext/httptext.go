// Package httptext turns the query and the headers of a request into text for a function. It drops
// nothing, and returns only UTF-8, because encoders and runtimes replace any other byte with U+FFFD.
package httptext

import (
	"net/url"
	"strings"
	"unicode/utf8"
)

// Query returns every parameter of a raw query, whereas net/url omits those that it dislikes. A semicolon is an
// ordinary character. If a name or a value does not decode to UTF-8, it keeps its escapes.
func Query(raw string) url.Values {
	all := url.Values{}
	for pair := range strings.SplitSeq(raw, "&") {
		if pair != "" {
			name, value, _ := strings.Cut(pair, "=")
			all.Add(unescape(name), unescape(value))
		}
	}
	return all
}

// UTF8 returns raw if that is UTF-8. Otherwise it reads raw as Latin-1, HTTP's original charset.
func UTF8(raw string) string {
	if utf8.ValidString(raw) {
		return raw
	}
	var text strings.Builder
	for _, b := range []byte(raw) {
		text.WriteRune(rune(b))
	}
	return text.String()
}

func unescape(escaped string) string {
	text, err := url.QueryUnescape(escaped)
	if err != nil || !utf8.ValidString(text) {
		return UTF8(strings.ReplaceAll(escaped, "+", " "))
	}
	return text
}
