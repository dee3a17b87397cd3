package schema

import (
	"fmt"
	"strings"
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

// failure is a Problem that is not worded yet. Most belong to alternatives, and never are.
type failure struct {
	at     *instance
	format string
	args   []any
}

// fail records a failure and returns false.
func (in *instance) fail(format string, args ...any) bool {
	if len(in.failures) < maxProblems {
		in.failures = append(in.failures, failure{in, format, args})
	}
	return false
}

func explain(failures []failure) *Error {
	e := &Error{}
	for _, f := range failures {
		p := Problem{Reason: clip(fmt.Sprintf(f.format, f.args...), maxReason)}
		for at := f.at; at.parent != nil; at = at.parent {
			name, isMember := at.key.(string)
			if !isMember {
				name = fmt.Sprint(at.key)
			}
			p.Pointer = segment(name) + p.Pointer
		}
		e.Problems = append(e.Problems, p)
	}
	return e
}

// segment returns one part of a JSON pointer, for an error.
func segment(name string) string { return "/" + escape(clip(name, maxReason)) }

func escape(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(name, "~", "~0"), "/", "~1")
}

func unescape(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(name, "~1", "/"), "~0", "~")
}

func clip(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}
