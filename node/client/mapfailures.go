package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxMapCauses limits the causes in a report, and maxInputsOfCause the inputs that it names for each.
	maxMapCauses, maxInputsOfCause = 20, 50
	// maxFirstInputs limits the JSON of all named inputs, in bytes. The rest of [wire.MaxMapFailures] is for the causes.
	// Only the first input of a cause may exceed maxNamedInputs, so that frequent causes leave room for a late one.
	maxFirstInputs, maxNamedInputs = 40 << 10, 28 << 10
)

// failureList collects a run's failed inputs for its reports. Its size does not depend on their number.
type failureList struct {
	causes []wire.MapCause
	// size is that of the named inputs' JSON.
	size int
	// latest is the last snapshot, or nil if the list has changed since.
	latest *wire.MapFailures
}

// add counts an input. call is nil if it had none.
func (l *failureList) add(name string, call *wire.Invocation, failure error) {
	input := wire.FailedInput{Name: clipStart(name, 200), Error: clipEnd(errorLine(failure), 200)}
	if call != nil {
		input.Call = call.ID
	}
	cause := causeOf(input.Error)
	at := slices.IndexFunc(l.causes, func(c wire.MapCause) bool { return c.Cause == cause })
	if at < 0 && len(l.causes) == maxMapCauses {
		return
	}
	limit := maxNamedInputs
	if at < 0 {
		at, limit = len(l.causes), maxFirstInputs
		l.causes = append(l.causes, wire.MapCause{Cause: cause, Inputs: []wire.FailedInput{}})
	}
	c := &l.causes[at]
	c.Count++
	l.latest = nil
	encoded, _ := json.Marshal(input) // it has only strings
	if len(c.Inputs) < maxInputsOfCause && l.size+len(encoded) <= limit {
		c.Inputs = append(c.Inputs, input)
		l.size += len(encoded)
	}
}

// snapshot returns a list that another goroutine may read, or nil if no input has failed. It returns the same one until the next change.
func (l *failureList) snapshot() *wire.MapFailures {
	if l.latest == nil && len(l.causes) > 0 {
		l.latest = &wire.MapFailures{Causes: slices.Clone(l.causes)} // add only appends to the inputs that they share
	}
	return l.latest
}

// errorLine returns the first line of an error, which begins with its type if the handler has raised it.
func errorLine(failure error) string {
	text := failure.Error()
	if e, ok := errors.AsType[*Error](failure); ok && e.Problem.Error != nil {
		text = e.Problem.Error.Message
		if e.Problem.Error.Type != "" {
			text = e.Problem.Error.Type + ": " + text
		}
	}
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// numberedWord matches a word with a digit. It ends at the scripts that put no space between words.
var numberedWord = regexp.MustCompile(`[^` + unspaced + `]*\p{Nd}[^` + unspaced + `]*`)

const unspaced = `\p{Han}\p{Thai}\x{3000}-\x{30ff}，：；（）！？`

// causeOf replaces the words that have a digit, as the cluster does for the causes of calls. An HTTP status and the error's type stay.
func causeOf(line string) string {
	words := strings.Fields(line)
	for i, word := range words {
		isType := i == 0 && strings.HasSuffix(word, ":")
		isStatus := i > 0 && slices.Contains([]string{"status", "HTTP"}, words[i-1]) && len(strings.TrimRight(word, ",:;.")) == 3
		if !isType && !isStatus && strings.ContainsFunc(word, unicode.IsDigit) {
			words[i] = numberedWord.ReplaceAllLiteralString(word, "#")
		}
	}
	return clipEnd(strings.Join(words, " "), 160)
}

// clipEnd keeps the first characters of a text, and marks the cut.
func clipEnd(text string, most int) string {
	if short := fmt.Sprintf("%.*s", most, text); len(short) < len(text) {
		return short + "…"
	}
	return text
}

// clipStart keeps the last characters instead, which tell one path from another.
func clipStart(text string, most int) string {
	if all := []rune(text); len(all) > most {
		return "…" + string(all[len(all)-most:])
	}
	return text
}
