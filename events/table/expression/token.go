package expression

import (
	"strings"
	"unicode/utf8"
)

type tokenKind int

const (
	tokenEnd    tokenKind = iota
	tokenWord             // a keyword, a function or an attribute's name
	tokenName             // #placeholder
	tokenValue            // :placeholder
	tokenDigits           // a list index
	tokenSymbol           // an operator, punctuation, or a character that no grammar accepts
)

type token struct {
	kind  tokenKind
	text  string
	start int // the offset in the expression
	// closedBy is the index of the token that closes this parenthesis, or 0 if there is none.
	closedBy int
}

// tokenize splits text, and appends a tokenEnd. It accepts anything: the grammar finds the errors.
func tokenize(text string) []token {
	var tokens []token
	var open []int
	for start := 0; start < len(text); {
		if strings.IndexByte(" \t\r\n", text[start]) >= 0 {
			start++
			continue
		}
		kind, length := firstToken(text[start:])
		t := token{kind: kind, text: text[start : start+length], start: start}
		if t.text == "(" {
			open = append(open, len(tokens))
		}
		if t.text == ")" && len(open) > 0 {
			last := len(open) - 1
			tokens[open[last]].closedBy = len(tokens)
			open = open[:last]
		}
		tokens = append(tokens, t)
		start += length
	}
	return append(tokens, token{kind: tokenEnd, start: len(text)})
}

// is reports whether the token is the given symbol or keyword. Keywords ignore case.
func (t token) is(text string) bool {
	// Comparing lengths keeps letters outside ASCII from folding to a keyword's.
	return len(t.text) == len(text) && strings.EqualFold(t.text, text)
}

func (t token) end() int { return t.start + len(t.text) }

func firstToken(text string) (kind tokenKind, length int) {
	first := text[0]
	rest := text[1:]
	switch {
	case isLetter(first):
		return tokenWord, span(text, isWordByte)
	case isDigit(first):
		return tokenDigits, span(text, isDigit)
	case first == '#' && span(rest, isWordByte) > 0:
		return tokenName, 1 + span(rest, isWordByte)
	case first == ':' && span(rest, isWordByte) > 0:
		return tokenValue, 1 + span(rest, isWordByte)
	}
	for _, symbol := range []string{"<=", ">=", "<>"} {
		if strings.HasPrefix(text, symbol) {
			return tokenSymbol, len(symbol)
		}
	}
	_, length = utf8.DecodeRuneInString(text)
	return tokenSymbol, length
}

// span counts the bytes at the start of text that match.
func span(text string, matches func(byte) bool) int {
	n := 0
	for n < len(text) && matches(text[n]) {
		n++
	}
	return n
}

func isWord(text string) bool { return text != "" && span(text, isWordByte) == len(text) }

func isWordByte(c byte) bool { return isLetter(c) || isDigit(c) || c == '_' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isLetter(c byte) bool {
	lower := 'a' <= c && c <= 'z'
	upper := 'A' <= c && c <= 'Z'
	return lower || upper
}
