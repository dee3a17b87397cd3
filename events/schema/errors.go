package schema

import (
	"fmt"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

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
	maxQuoted   = 60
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

func refuse(format string, args ...any) error {
	return &Error{Problems: []Problem{{Reason: fmt.Sprintf(format, args...)}}}
}

func explain(invalid *jsonschema.ValidationError) *Error {
	e := &Error{}
	e.add(invalid)
	return e
}

// add collects the leaf errors. The enclosing ones only report that a child failed.
func (e *Error) add(invalid *jsonschema.ValidationError) {
	for _, cause := range invalid.Causes {
		e.add(cause)
	}
	if len(invalid.Causes) > 0 || invalid.ErrorKind == nil || len(e.Problems) == maxProblems {
		return
	}
	// The library would quote megabytes of the event.
	switch k := invalid.ErrorKind.(type) {
	case *kind.Pattern:
		k.Got = clip(k.Got, maxQuoted)
	case *kind.Format:
		k.Got, k.Err = clip(fmt.Sprint(k.Got), maxQuoted), fmt.Errorf("%.200w", k.Err)
	case *kind.AdditionalProperties:
		k.Properties = k.Properties[:min(len(k.Properties), maxProblems)]
		for i, name := range k.Properties {
			k.Properties[i] = clip(name, maxQuoted)
		}
	}
	p := Problem{Reason: clip(invalid.DetailedOutput().Error.String(), maxReason)}
	for _, part := range invalid.InstanceLocation[1:] { // the first names the run
		p.Pointer += segment(part)
	}
	e.Problems = append(e.Problems, p)
}

// segment returns one part of a JSON pointer.
func segment(name string) string {
	return "/" + strings.ReplaceAll(strings.ReplaceAll(clip(name, maxReason), "~", "~0"), "/", "~1")
}

func clip(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}
