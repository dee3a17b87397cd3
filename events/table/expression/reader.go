package expression

import (
	"fmt"
	"slices"

	"github.com/covey-dev/covey/events/table/attribute"
)

// reader steps through the tokens of one expression, and collects its errors for finish.
//
// DynamoDB reports a syntax error before any other mistake, so reading continues after reject.
// After a syntax error the reader stays at the end, which stops every loop of the grammar.
// The terms read from an invalid expression may be incomplete, and must not be evaluated.
type reader struct {
	request   *Parser
	parameter string
	text      string
	keywords  []string // the words that cannot name an attribute in this grammar

	tokens    []token
	position  int
	operators int

	syntaxError string
	mistake     string // the first one
}

func (p *Parser) newReader(parameter, text string, keywords ...string) (*reader, error) {
	p.parsed = true
	if text == "" {
		return nil, invalid(parameter, "The expression can not be empty;")
	}
	// This limit also bounds the grammar's recursion.
	if len(text) > maxExpressionBytes {
		return nil, invalid(parameter, fmt.Sprintf("Expression size has exceeded the maximum allowed size; expression size: %d", len(text)))
	}
	return &reader{request: p, parameter: parameter, text: text, keywords: keywords, tokens: tokenize(text)}, nil
}

// finish requires the end of the text, and returns the expression's error.
func (r *reader) finish() error {
	if r.peek().kind != tokenEnd {
		r.unexpected()
	}
	if r.syntaxError != "" {
		return invalid(r.parameter, r.syntaxError)
	}
	if r.mistake != "" {
		return invalid(r.parameter, r.mistake)
	}
	return nil
}

func invalid(parameter, reason string) error {
	return attribute.Errorf("Invalid %s: %s", parameter, reason)
}

// at returns the token with the given index, or the nearest one.
func (r *reader) at(index int) token {
	return r.tokens[max(0, min(index, len(r.tokens)-1))]
}

func (r *reader) peek() token { return r.at(r.position) }

func (r *reader) next() token {
	t := r.peek()
	if t.kind != tokenEnd {
		r.position++
	}
	return t
}

// sees reports whether the next token is the given symbol or keyword.
func (r *reader) sees(text string) bool { return r.peek().is(text) }

func (r *reader) seesKeyword() bool { return slices.ContainsFunc(r.keywords, r.sees) }

func (r *reader) expect(text string) {
	if !r.sees(text) {
		r.unexpected()
	}
	r.next()
}

// list calls read for each element of a list that commas separate.
func (r *reader) list(read func()) {
	read()
	for r.sees(",") {
		r.next()
		read()
	}
}

// afterGroup returns the token that follows the parentheses which the next token opens.
func (r *reader) afterGroup() token {
	closedBy := r.peek().closedBy
	if closedBy == 0 {
		return token{kind: tokenEnd}
	}
	return r.at(closedBy + 1)
}

// group reads a term in parentheses.
func (r *reader) group(read func() *term) *term {
	outer := r.next()
	inner := r.peek()
	if inner.closedBy != 0 && inner.closedBy+1 == outer.closedBy {
		r.reject("The expression has redundant parentheses;")
	}
	t := read()
	r.expect(")")
	return t
}

// unexpected records a syntax error at the next token.
func (r *reader) unexpected() {
	if r.syntaxError != "" {
		return
	}
	found := r.peek().text
	if r.peek().kind == tokenEnd {
		found = "<EOF>"
	}
	near := r.text[r.at(r.position-1).start:r.at(r.position+1).end()]
	r.syntaxError = fmt.Sprintf(`Syntax error; token: "%s", near: "%s"`, attribute.Excerpt(found), attribute.Excerpt(near))
	r.position = len(r.tokens) - 1
}

// reject records a mistake other than a syntax error.
func (r *reader) reject(format string, args ...any) {
	if r.mistake == "" {
		r.mistake = fmt.Sprintf(format, args...)
	}
}
