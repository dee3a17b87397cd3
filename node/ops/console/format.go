package console

import (
	"errors"
	"fmt"
	"html/template"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
)

// formats returns the functions that templates can call. None returns unescaped HTML.
func formats(s Scopes) template.FuncMap {
	return template.FuncMap{
		"number": number, "duration": duration, "bytes": size, "percent": percent, "plural": plural, "link": link, "to": to, "action": s.actionLink,
		"remedy": s.remedyButtons, "retriable": retriable, "next": func(n int) int { return n + 1 },
		"join": strings.Join, "trimPrefix": strings.TrimPrefix, "reason": reason, "sentence": sentence, "tone": statusTone,
		"firstLine": firstLine, "clip": clip, "excerpt": excerpt, "name": visible, "stamp": stamp, "share": share, "live": liveAlias, "isPage": isPage,
		"cause":  func(text string) string { return strings.TrimPrefix(text, "function: ") },
		"pieces": func(text string) []string { return strings.Split(text, "`") },
		"words":  func(command any) []string { return strings.Split(fmt.Sprint(command), " ") },
		"isFlag": isFlag,
		"source": triggerSource,
		"odd":    func(i int) bool { return i%2 == 1 },
		"list":   func(items ...any) []any { return items },
	}
}

// isFlag reports whether a word of a command is a long flag. A user's text that is too wide for a phone is none.
func isFlag(word string) bool { return strings.HasPrefix(word, "--") && len(word) <= 24 }

// clip returns the first characters of a text, and an ellipsis if it has more.
func clip(most int, text string) string {
	if short := fmt.Sprintf("%.*s", most, text); len(short) < len(text) {
		return short + "…"
	}
	return text
}

// excerpt returns the beginning of a value, for a list.
func excerpt(text string) string {
	const lines, characters = 6, 600
	if all := strings.SplitN(text, "\n", lines+1); len(all) > lines {
		text = strings.Join(all[:lines], "\n") + "…"
	}
	return clip(characters, text)
}

// firstLine returns the beginning of an error, for a list.
func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimPrefix(text, "function: "), "\n")
	return clip(200, line)
}

// visible quotes a name that would look like another: one with white space at an end, or with a character that has no shape.
func visible(name string) string {
	if name != strings.TrimSpace(name) || strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}

// number groups digits in threes.
func number(n any) string {
	text := fmt.Sprint(n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

func plural(n any, noun string) string {
	if fmt.Sprint(n) != "1" {
		noun += "s"
	}
	return number(n) + " " + noun
}

// enumerate joins words as in "a, b and c".
func enumerate(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " and " + words[last]
	}
	return strings.Join(words, "")
}

// duration formats a time.Duration or a wire.Duration.
func duration(took interface{ Seconds() float64 }) string {
	d := time.Duration(took.Seconds() * float64(time.Second))
	switch ms := took.Seconds() * 1000; {
	case d <= 0:
		return "–"
	case ms < 10:
		return fmt.Sprintf("%.2g ms", max(min(ms, 9.9), 0.001))
	case ms < 1000:
		return fmt.Sprintf("%.0f ms", ms)
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// size takes an int64 or a uint64.
func size(n any) string {
	signed, _ := n.(int64)
	unsigned, _ := n.(uint64)
	return setting.Rounded(uint64(max(signed, 0)) + unsigned)
}

// percent is for the attributes of SVG.
func percent(part, whole int64) string {
	return fmt.Sprintf("%.2f%%", min(100*float64(part)/float64(max(whole, 1)), 100))
}

func link(segments ...string) string {
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	return Prefix + strings.Join(segments, "/")
}

// reason returns the explanation in an error, without the API's address and code.
func reason(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}
