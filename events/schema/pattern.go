package schema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
)

// maxRegexp limits one regular expression's text, and maxPrograms the memory of all.
const maxRegexp, maxPrograms = 4 << 10, 8 << 20

// program is a regular expression of a schema.
type program struct {
	*regexp.Regexp
	threads int64 // how many of its instructions one byte may run
}

// programs compiles the regular expressions of one schema. A few bytes, such as \pL{999},
// can take megabytes.
type programs struct {
	all    map[string]*program
	memory int64
}

func (p *programs) compile(text string) (*program, error) {
	if known := p.all[text]; known != nil {
		return known, nil
	}
	if p.memory > maxPrograms {
		return nil, errPrograms
	}
	tree, err := parseRegexp(text)
	if err != nil {
		return nil, err
	}
	threads, memory := measure(tree)
	p.memory += memory
	if p.memory > maxPrograms {
		return nil, errPrograms
	}
	// In ^x[a-z]{1,255}, the position decides which repetition is at work.
	if tree.Op == syntax.OpConcat && tree.Sub[0].Op == syntax.OpBeginText {
		for _, part := range tree.Sub[1:] {
			if n, _ := measure(part); part.Op == syntax.OpRepeat && fixedWidth(part.Sub[0]) {
				threads -= n - 2
			}
			if !fixedWidth(part) {
				break
			}
		}
	}
	re, err := regexp.Compile(text)
	if err != nil {
		return nil, err
	}
	p.all[text] = &program{re, threads}
	return p.all[text], nil
}

var errPrograms = errors.New("the schema's patterns are too large; use minLength and maxLength instead of counted repetitions")

var (
	ignoresCase  = whole(`(?s).*\(\?[msU]*i.*`)
	hasWideRange = whole(`(?s).*-(\\x\{|[^\x00-\x{7ff}]).*`)
)

func parseRegexp(text string) (*syntax.Regexp, error) {
	if len(text) > maxRegexp {
		return nil, fmt.Errorf("it has %d bytes; the limit is %d", len(text), maxRegexp)
	}
	// The parser folds each character of a range, which takes seconds for a few KiB of wide ones.
	if ignoresCase(text) && hasWideRange(text) {
		return nil, errors.New("with the flag i, write the end of a range as a character below U+0800")
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf(`%w; use Go's syntax, which has no lookaround or backreferences, and \x{c0} for \u00c0`, err)
	}
	return tree, nil
}

func fixedWidth(re *syntax.Regexp) bool {
	return re.Op == syntax.OpLiteral || re.Op == syntax.OpCharClass || re.Op == syntax.OpAnyChar || re.Op == syntax.OpAnyCharNotNL
}

// measure estimates the instructions and bytes of a compiled expression.
func measure(re *syntax.Regexp) (instructions, memory int64) {
	instructions = 1
	if re.Op == syntax.OpLiteral {
		instructions = int64(len(re.Rune))
	}
	memory = 128*instructions + 12*int64(len(re.Rune))
	for _, sub := range re.Sub {
		i, m := measure(sub)
		instructions = instructions + i
		memory = memory + m
	}
	times := int64(max(re.Min, re.Max, 1))
	return instructions * times, memory * times
}
