package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxErrorKinds is how many different errors a run prints, and namedRepeats how many further inputs it names for each.
	maxErrorKinds, namedRepeats = 20, 5
	mapLogLines                 = 20
	// mapLogTimeout limits the wait for those lines, during which the run stands still.
	mapLogTimeout = 3 * time.Second
)

// mapFailures prints the errors of a run: each different one once, and the first with its log.
type mapFailures struct {
	say func(format string, args ...any)
	// log returns the last lines that a call has written.
	log func(*wire.Invocation) []string
	// label names an input.
	label func(name string, number uint32) string
	// hint returns what to add to the error of a file.
	hint      func(name string) string
	hasLogged bool
	kinds     []*errorKind
	// retried holds the errors that were shown for inputs that get another try.
	retried []string
	// others counts the inputs whose errors are not among kinds.
	others int
}

// errorKind is an error with the inputs that had it after the first.
type errorKind struct {
	text    string
	repeats int
	named   []string
}

func (f *mapFailures) add(r client.MapResult, final bool) {
	input := f.label(r.Name, r.Number)
	text := cell(strings.TrimSpace(r.Err.Error())) + f.hint(r.Name)
	at := slices.IndexFunc(f.kinds, func(k *errorKind) bool { return k.text == text })
	switch {
	case !final && time.Until(r.Call.Next) > 10*time.Second:
		f.say("%s: %s (Covey will try it again in %v; `covey queue retry async/%s --app %s` does that now)",
			input, text, time.Until(r.Call.Next).Round(time.Second), r.Call.Function, r.Call.App)
	case !final && (slices.Contains(f.retried, text) || len(f.retried) == maxErrorKinds):
		return
	case !final:
		f.retried = append(f.retried, text)
		f.say("%s: %s (Covey will try it again)", input, text)
	case at >= 0:
		kind := f.kinds[at]
		kind.repeats++
		kind.named = append(kind.named, input)[:min(kind.repeats, namedRepeats)]
		return
	case len(f.kinds) == maxErrorKinds:
		f.others++
		return
	case r.Call == nil:
		f.say("%s: %s", input, text)
	default:
		f.say("%s: %s (call %s)", input, text, r.Call.ID)
	}
	if final {
		f.kinds = append(f.kinds, &errorKind{text: text})
	}
	if r.Call == nil || f.hasLogged {
		return
	}
	for _, line := range f.log(r.Call) {
		f.say("  | %s", line)
		f.hasLogged = true
	}
}

// summarize prints what add has held back.
func (f *mapFailures) summarize() {
	for _, kind := range f.kinds {
		if kind.repeats == 0 {
			continue
		}
		inputs := strings.Join(kind.named, ", ")
		if more := kind.repeats - len(kind.named); more > 0 {
			inputs += fmt.Sprintf(" and %d more", more)
		}
		f.say("the same for %s: %s", inputs, kind.text)
	}
	if f.others > 0 {
		f.say("%d more failed with other errors; -o json shows the error of each input", f.others)
	}
}

// lastLogLines returns the end of a call's log, or nothing if the token may not read it. A retry's call
// has the ID of the one that it repeats, so the lines of other versions would show an error that has been fixed.
func lastLogLines(ctx context.Context, c *client.Client, call *wire.Invocation, version uint64) (lines []string) {
	ctx, cancel := context.WithTimeout(ctx, mapLogTimeout)
	defer cancel()
	for line, err := range c.Logs(ctx, wire.LogQuery{App: call.App, Function: call.Function, RequestID: call.ID, Tail: mapLogLines}) {
		if err != nil {
			break
		}
		if line.Version == version {
			lines = append(lines, strings.Split(strings.TrimRight(line.Text, "\n"), "\n")...)
		}
	}
	return lines[max(len(lines)-mapLogLines, 0):]
}
