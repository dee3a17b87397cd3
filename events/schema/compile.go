package schema

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// The library's compiler takes quadratic time and memory, so a schema's shape has limits too.
const (
	// maxParts limits a schema's values. Objects, booleans and numbers count at least four times.
	maxParts = 20_000
	// maxPath limits the names and IDs from the root to a value, in bytes.
	maxPath = 1 << 10
	// maxRegexp limits one regular expression's text, and maxPrograms the memory of all.
	maxRegexp, maxPrograms = 4 << 10, 8 << 20
	// subschemaMemory is what a compiled subschema takes with its guard, in bytes.
	subschemaMemory = 2 << 10
)

// location is the schema's base URL. A relative $ref resolves to nothing under it,
// whereas a plain name would resolve to the working directory.
const location = "covey://schema/"

// compiled is a schema with a guard around each of its parts.
type compiled struct {
	// entry validates the document of the run whose ID it is given.
	entry, root *jsonschema.Schema
	runs        sync.Map // ID → *run
	turns       chan struct{}
	memory      int64
	widest      int  // see run.widest
	unevaluated bool // the library tracks which members and items it has evaluated
}

func compile(text string) (_ *compiled, err error) {
	r := newRun(context.Background(), len(text))
	defer r.end(&err)
	doc, err := r.decode([]byte(text), MaxSchema)
	if err != nil {
		return nil, fmt.Errorf("read JSON Schema: %w", err)
	}
	parts := r.parts(doc, 0)
	if parts > maxParts {
		return nil, fmt.Errorf("the JSON Schema is too complex; the limits are about %d subschemas and numbers, %d strings, and %d bytes of nested names",
			maxParts/4, maxParts, maxPath)
	}
	c, patterns := jsonschema.NewCompiler(), programs{all: map[string]*program{}}
	c.UseLoader(denyLoader{})
	c.UseRegexpEngine(patterns.compile)
	c.AssertFormat()
	s := &compiled{turns: newTurns(), widest: r.widest}
	load := func(url string, doc any) (*jsonschema.Schema, error) {
		if err := c.AddResource(url, doc); err != nil {
			return nil, err
		}
		return c.Compile(url)
	}
	if s.root, err = load(location, doc); err == nil {
		s.entry, err = load("covey://entry/", true)
	}
	if err != nil {
		return nil, fmt.Errorf("compile JSON Schema: %.2000w", err)
	}
	guards, err := s.addGuards()
	if err != nil {
		return nil, err
	}
	// The library may keep subschemas that nothing refers to, and a metaschema adds some that are not in the text.
	s.memory = r.memory + patterns.memory + max(parts/4, guards)*subschemaMemory
	return s, nil
}

// parts returns the size of a schema's value for maxParts. path is the length of its location.
func (r *run) parts(v any, path int) int64 {
	n := int64(4)
	switch v := v.(type) {
	case string:
		return 1
	case []any:
		for _, item := range v {
			n += r.parts(item, path+4)
		}
	case map[string]any:
		for _, name := range []string{"id", "$id"} {
			id, _ := v[name].(string)
			path += len(id)
		}
		for name, member := range v {
			n += r.parts(member, path+1+len(name))
		}
	default:
		n += int64(r.widest / 8)
	}
	if path > maxPath {
		return maxParts + 1
	}
	return n
}

// denyLoader refuses to load any URL. The draft metaschemas are built in.
type denyLoader struct{}

func (denyLoader) Load(url string) (any, error) {
	return nil, fmt.Errorf("$ref to %s: a schema may only refer to its own parts, such as #/$defs/item", url)
}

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

func (p *programs) compile(text string) (jsonschema.Regexp, error) {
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
	if p.memory += memory; p.memory > maxPrograms {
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

func parseRegexp(text string) (*syntax.Regexp, error) {
	if len(text) > maxRegexp {
		return nil, fmt.Errorf("it has %d bytes; the limit is %d", len(text), maxRegexp)
	}
	return syntax.Parse(text, syntax.Perl)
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
		instructions, memory = instructions+i, memory+m
	}
	times := int64(max(re.Min, re.Max, 1))
	return instructions * times, memory * times
}
