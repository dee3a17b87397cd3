// Package printable makes the text of an untrusted server safe to store and to show.
package printable

import (
	"strings"
	"unicode"
)

// Text returns at most limit bytes of text, which cannot control a terminal or pose as another line.
func Text(text string, limit int) string {
	if len(text) > limit {
		text = strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
	}
	return strings.Clone(strings.Map(func(r rune) rune { // a slice would keep all of a huge text
		if !unicode.IsGraphic(r) || r == unicode.ReplacementChar {
			return ' '
		}
		return r
	}, text))
}

// Error returns an error that wraps err, and whose message is the [Text] of err's.
func Error(err error, limit int) error { return &shortened{err, Text(err.Error(), limit)} }

type shortened struct {
	cause error
	text  string
}

func (e *shortened) Error() string { return e.text }

func (e *shortened) Unwrap() error { return e.cause }
