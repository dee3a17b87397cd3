package pattern

import (
	"unicode"
	"unicode/utf8"
)

// folded is case-folded text. Each letter is stored as its variant with the lowest code
// point.
type folded []rune

func fold(s string) folded {
	f := make(folded, 0, len(s))
	for _, r := range s {
		f = append(f, foldRune(r))
	}
	return f
}

// foldRune maps all case variants of a letter to the same rune.
func foldRune(r rune) rune {
	if r < utf8.RuneSelf {
		if 'a' <= r && r <= 'z' {
			return r - 'a' + 'A'
		}
		return r
	}
	smallest := r
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		smallest = min(smallest, other)
	}
	return smallest
}

// cut removes the prefix f from s.
func (f folded) cut(s []byte) (rest []byte, ok bool) {
	for _, want := range f {
		r, size := utf8.DecodeRune(s)
		if size == 0 || foldRune(r) != want {
			return nil, false
		}
		s = s[size:]
	}
	return s, true
}

func (f folded) starts(s []byte) bool {
	_, ok := f.cut(s)
	return ok
}

func (f folded) equals(s []byte) bool {
	rest, ok := f.cut(s)
	return ok && len(rest) == 0
}

func (f folded) ends(s []byte) bool {
	for i := len(f) - 1; i >= 0; i-- {
		r, size := utf8.DecodeLastRune(s)
		if size == 0 || foldRune(r) != f[i] {
			return false
		}
		s = s[:len(s)-size]
	}
	return true
}
