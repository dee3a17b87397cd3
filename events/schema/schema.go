// Package schema validates events against a JSON Schema before a function is invoked.
// It supports drafts 4 to 2020-12 and asserts formats.
//
// Schemas must be self-contained, because nodes never fetch a $ref. Events are
// untrusted, so their size, depth and numbers are limited. Duplicate names in an object
// are rejected, since the function might read a different value from the one validated.
// There is no protection against deliberately slow schemas: their authors can already
// deploy functions.
package schema

import (
	"errors"
	"fmt"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Size limits in bytes.
const (
	MaxSchema = 256 << 10
	MaxEvent  = 6 << 20
)

// location is the schema's base URL. A relative $ref resolves to nothing under it,
// whereas a plain name would resolve to the working directory.
const location = "covey://schema/"

// Schema is a compiled schema, safe for concurrent use.
type Schema struct {
	compiled *jsonschema.Schema
}

// Compile compiles a schema. Call it once per trigger and reuse the result.
func Compile(text []byte) (*Schema, error) {
	doc, err := decode(text, MaxSchema)
	if err != nil {
		return nil, fmt.Errorf("read JSON Schema: %w", err)
	}
	c := jsonschema.NewCompiler()
	c.UseLoader(denyLoader{})
	c.AssertFormat()
	if err := c.AddResource(location, doc); err != nil {
		return nil, fmt.Errorf("read JSON Schema: %w", err)
	}
	compiled, err := c.Compile(location)
	if err != nil {
		return nil, fmt.Errorf("compile JSON Schema: %w", err)
	}
	return &Schema{compiled}, nil
}

// denyLoader refuses to load any URL. The draft metaschemas are built in.
type denyLoader struct{}

func (denyLoader) Load(url string) (any, error) {
	return nil, fmt.Errorf("$ref to %s: a schema may only refer to its own parts, such as #/$defs/item", url)
}

// Problem is one validation failure.
type Problem struct {
	Pointer string // a JSON pointer to the value; empty for the event as a whole
	Reason  string // may quote the value
}

// Error explains why an event was rejected.
type Error struct {
	Problems []Problem // at most maxProblems
}

// Limits that keep an Error readable.
const (
	maxProblems = 10
	maxReason   = 200
)

func (e *Error) Error() string {
	texts := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		if p.Pointer == "" {
			p.Pointer = "the event"
		}
		texts[i] = p.Pointer + ": " + p.Reason
	}
	return strings.Join(texts, "; ")
}

// Validate checks one event. The error is an *Error.
func (s *Schema) Validate(event []byte) error {
	doc, err := decode(event, MaxEvent)
	if err != nil {
		var refused *Error
		if errors.As(err, &refused) {
			return refused
		}
		return &Error{Problems: []Problem{{Reason: err.Error()}}}
	}
	err = s.compiled.Validate(doc)
	var invalid *jsonschema.ValidationError
	if !errors.As(err, &invalid) {
		return err // nil, since Validate returns no other error type
	}
	refused := &Error{}
	refused.add(invalid.DetailedOutput())
	return refused
}

// add collects the leaf errors. The enclosing ones only report that a child failed.
func (e *Error) add(unit *jsonschema.OutputUnit) {
	for i := range unit.Errors {
		e.add(&unit.Errors[i])
	}
	if len(unit.Errors) > 0 || unit.Error == nil || len(e.Problems) == maxProblems {
		return
	}
	reason := []rune(unit.Error.String())
	if len(reason) > maxReason {
		reason = append(reason[:maxReason], '…')
	}
	e.Problems = append(e.Problems, Problem{Pointer: unit.InstanceLocation, Reason: string(reason)})
}
