package pattern

import (
	"bytes"
	"math"
	"net/netip"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// condition is one entry in a pattern's list for a field.
type condition interface {
	matches(v value) bool
}

// The condition types. Strings and literals are compared exactly, and numbers by value.
type (
	equalText    string
	equalLiteral string
	equalNumber  struct {
		text  string
		value float64
	}
	prefix     string
	suffix     string
	foldEqual  folded
	foldPrefix folded
	foldSuffix folded
	wildcard   []string // the literal parts between asterisks
	network    netip.Prefix
	between    struct {
		low, high         float64
		openLow, openHigh bool
	}
	exists      struct{}
	anythingBut []condition
)

func (c equalText) matches(v value) bool    { return v.text && string(v.str) == string(c) }
func (c equalLiteral) matches(v value) bool { return !v.text && string(v.lit) == string(c) }
func (c prefix) matches(v value) bool       { return v.text && hasPrefix(v.str, string(c)) }
func (c suffix) matches(v value) bool       { return v.text && hasSuffix(v.str, string(c)) }
func (c foldEqual) matches(v value) bool    { return v.text && folded(c).equals(v.str) }
func (c foldPrefix) matches(v value) bool   { return v.text && folded(c).starts(v.str) }
func (c foldSuffix) matches(v value) bool   { return v.text && folded(c).ends(v.str) }
func (exists) matches(value) bool           { return true }

func hasPrefix(s []byte, p string) bool { return len(s) >= len(p) && string(s[:len(p)]) == p }
func hasSuffix(s []byte, p string) bool { return len(s) >= len(p) && string(s[len(s)-len(p):]) == p }

// exactInt is the limit above which float64 cannot represent every integer. Larger
// numbers, such as IDs, match only if their digits are identical.
const exactInt = 1 << 53

func (c equalNumber) matches(v value) bool {
	if !v.number() {
		return false
	}
	if string(v.lit) == c.text {
		return true
	}
	n, err := strconv.ParseFloat(string(v.lit), 64)
	return err == nil && n == c.value && math.Abs(n) < exactInt
}

func (c between) matches(v value) bool {
	if !v.number() {
		return false
	}
	n, err := strconv.ParseFloat(string(v.lit), 64)
	if err != nil {
		return false
	}
	aboveLow := n > c.low || n == c.low && !c.openLow
	belowHigh := n < c.high || n == c.high && !c.openHigh
	return aboveLow && belowHigh
}

func (c network) matches(v value) bool {
	const longest = len("0000:0000:0000:0000:0000:0000:255.255.255.255")
	if !v.text || len(v.str) > longest {
		return false
	}
	addr, err := netip.ParseAddr(string(v.str))
	return err == nil && netip.Prefix(c).Contains(addr.Unmap())
}

func (c wildcard) matches(v value) bool {
	first, last := c[0], c[len(c)-1]
	if !v.text || !hasPrefix(v.str, first) {
		return false
	}
	if len(c) == 1 {
		return len(v.str) == len(first)
	}
	s := v.str[len(first):]
	for _, part := range c[1 : len(c)-1] {
		at := bytes.Index(s, []byte(part))
		if at < 0 {
			return false
		}
		s = s[at+len(part):]
	}
	return hasSuffix(s, last)
}

func (c anythingBut) matches(v value) bool {
	for _, not := range c {
		if not.matches(v) {
			return false
		}
	}
	return true
}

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
