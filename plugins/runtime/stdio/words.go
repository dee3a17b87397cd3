package stdio

import (
	"errors"
	"strings"
)

// Words splits a handler into a program and arguments using shell quoting rules,
// without variables, globs or redirections. Whitespace separates words. Text in single
// quotes is literal. In double quotes, a backslash escapes only a quote or a backslash;
// outside quotes it escapes any character. Empty quotes produce an empty word.
func Words(s string) ([]string, error) {
	var words []string
	var word strings.Builder
	inWord := false // the word may still be empty
	var quote rune  // the quote that is open, or 0
	escaped := false
	for _, c := range s {
		switch {
		case escaped:
			if quote == '"' && c != '"' && c != '\\' {
				word.WriteByte('\\')
			}
			word.WriteRune(c)
			escaped = false
		case c == '\\' && quote != '\'':
			escaped = true
			inWord = true
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(c)
		case c == '\'' || c == '"':
			quote = c
			inWord = true
		case c == ' ' || c == '\t' || c == '\n':
			if inWord {
				words = append(words, word.String())
				word.Reset()
				inWord = false
			}
		default:
			word.WriteRune(c)
			inWord = true
		}
	}
	switch {
	case quote != 0:
		return nil, errors.New("unterminated quote")
	case escaped:
		return nil, errors.New("trailing backslash")
	case inWord:
		words = append(words, word.String())
	}
	return words, nil
}
