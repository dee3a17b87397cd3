package cloudformation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Level says what a [Note] means for the result.
type Level string

// The levels, the gravest first.
const (
	// Refused means that there is no result.
	Refused Level = "refused"
	// Fails names what will make a handler or a request fail once the app runs.
	Fails Level = "fails"
	// Supply names a secret, a file or a connection without which a deploy fails.
	Supply Level = "supply"
	// LeftOut names a part of a template that the result lacks.
	LeftOut Level = "left-out"
	// Differs names a part that works differently in Covey.
	Differs Level = "differs"
)

// Levels returns all levels, the gravest first.
func Levels() []Level { return []Level{Refused, Fails, Supply, LeftOut, Differs} }

// Limits on the report of a hostile template.
const (
	maxNotes    = 5000
	maxNoteText = 1000
)

// Note is one line of an import's report.
type Note struct {
	Level Level `json:"level"`
	// File, Line and Path are empty for a note about the whole import.
	File string `json:"file,omitempty"`
	Line int    `json:"line,omitempty"`
	// Path starts with a logical ID, as in Orders.RedrivePolicy.
	Path string `json:"path,omitempty"`
	// Type is that of the resource, such as AWS::SQS::Queue, or empty.
	Type string `json:"type,omitempty"`
	// Text says what happened, and what to do.
	Text string `json:"text"`
}

// String uses the file:line format that editors and terminals recognize.
func (n Note) String() string {
	place := n.File
	if n.Line > 0 {
		place += fmt.Sprintf(":%d", n.Line)
	}
	parts := []string{place, n.Path, n.Text}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), ": ")
}

// note adds a note about a node, which may be nil.
func (t *translator) note(level Level, at *node, format string, args ...any) {
	if t.work <= 0 {
		return // the tree is incomplete, so the note would mislead
	}
	note := Note{Level: level, Text: clip(t.describeHoles(fmt.Sprintf(format, args...)))}
	if at != nil {
		note.File = at.file
		note.Line = at.line
		note.Path = clip(at.path())
		note.Type = clip(at.resourceType())
		if at.tmpl != nil && note.Path != "" {
			note.Path = at.tmpl.path + note.Path
		}
	}
	if len(t.Notes) >= maxNotes {
		note = Note{Level: Refused, Text: fmt.Sprintf("the report has more than %d notes; import fewer templates at once", maxNotes)}
	}
	if !t.noted[note] {
		t.noted[note] = true
		t.Notes = append(t.Notes, note)
	}
}

func clip(text string) string {
	if len(text) <= maxNoteText {
		return text
	}
	return strings.ToValidUTF8(text[:maxNoteText], "") + "…"
}

// leaveOut reports a node, which accounts for all that it holds.
func (t *translator) leaveOut(n *node, format string, args ...any) {
	t.note(LeftOut, n, format, args...)
	n.dismiss()
}

// breakOff is leaveOut for a node without which a handler or a request fails.
func (t *translator) breakOff(n *node, format string, args ...any) {
	t.note(Fails, n, format, args...)
	n.dismiss()
}

// refuse is leaveOut for a node without which the result would be wrong.
func (t *translator) refuse(n *node, format string, args ...any) {
	t.note(Refused, n, format, args...)
	n.dismiss()
}

func (t *translator) refused() bool { return t.count(Refused) > 0 }

func (t *translator) count(level Level) (n int) {
	for _, note := range t.Notes {
		if note.Level == level {
			n++
		}
	}
	return n
}

// shape says what happens to the properties that a translator does not read.
type shape struct {
	// ignored holds the paths that are safe to ignore, separated by spaces. A segment may have
	// alternatives, as in A|B. The segment * is any key, and ** is everything below. Lists are transparent.
	ignored string
	// reported maps further paths to their remedies. Such a property has no bearing on access.
	reported map[string]string
}

// settle applies a shape to a node.
func (t *translator) settle(n *node, s shape) {
	for path := range strings.FieldsSeq(s.ignored) {
		for _, found := range n.find(strings.Split(path, ".")) {
			found.ignore(strings.HasSuffix(path, "**"))
		}
	}
	for path, remedy := range s.reported {
		for _, found := range n.find(strings.Split(path, ".")) {
			switch {
			case len(found.unread()) == 0:
			case found.isOff():
				found.dismiss()
			default:
				t.leaveOut(found, "%s", remedy)
			}
		}
	}
}

const noSuchSetting = "Covey has no such setting; check that the app works without it"

// reportUnread reports all that neither a translator nor a shape has accounted for.
func (t *translator) reportUnread() {
	for _, tmpl := range t.templates {
		unread := tmpl.top.unread()
		for _, r := range tmpl.resources {
			if r.kind != nil {
				unread = append(unread, r.properties.unread()...)
				unread = append(unread, r.connectors.unread()...)
			}
		}
		for _, n := range unread {
			t.note(LeftOut, n, noSuchSetting)
		}
	}
}

func (t *translator) sortNotes() {
	slices.SortStableFunc(t.Notes, func(a, b Note) int {
		level := slices.Index(Levels(), a.Level) - slices.Index(Levels(), b.Level)
		return cmp.Or(level, cmp.Compare(a.File, b.File), a.Line-b.Line, cmp.Compare(a.Path, b.Path), cmp.Compare(a.Text, b.Text))
	})
}
