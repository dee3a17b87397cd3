package console

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client"
)

// params holds the query of a page. Its methods return relative links to variants of that page.
type params url.Values

// Get returns a parameter, or "".
func (p params) Get(name string) string { return url.Values(p).Get(name) }

// With links to the first page of a list with changed parameters, given as names and values in turn. An empty value removes one.
func (p params) With(changes ...string) string { return "?" + p.with(changes...).Encode() }

func (p params) with(changes ...string) url.Values {
	values := url.Values{}
	for name, all := range p {
		if !slices.Contains([]string{"after", "before", "trail", "page", "done"}, name) && all[0] != "" {
			values.Set(name, all[0])
		}
	}
	for i := 0; i+1 < len(changes); i += 2 {
		if values.Del(changes[i]); changes[i+1] != "" {
			values.Set(changes[i], changes[i+1])
		}
	}
	return values
}

// pager has the links below a list. Each is empty if there is no such page.
type pager struct{ First, Previous, Next string }

// pagesAround is for a list of the API that goes in both directions.
func (p params) pagesAround(previous, next string) (to pager) {
	if p.Get("after") != "" && previous == "" || p.Get("before") != "" && next == "" || previous != "" { // the page may have become empty
		to.First = p.With()
	}
	if previous != "" {
		to.Previous = p.With("before", previous)
	}
	if next != "" {
		to.Next = p.With("after", next)
	}
	return to
}

// maxTrail limits the cursors of earlier pages in a link, in bytes.
const maxTrail = 2000

// pagesUpTo is for a list of the API that only goes forward. The links carry the way back, as far as it fits.
func (p params) pagesUpTo(next string) (to pager) {
	link := func(after string, trail []string) string {
		for len(strings.Join(trail, "&trail=")) > maxTrail {
			trail = trail[1:]
		}
		values := p.with("after", after)
		values["trail"] = trail
		return "?" + values.Encode()
	}
	trail := p["trail"]
	if p.Get("after") != "" {
		to.First = p.With()
	}
	if last := len(trail) - 1; last >= 0 {
		to.Previous = link(trail[last], trail[:last])
	}
	if next != "" {
		to.Next = link(next, append(slices.Clone(trail), p.Get("after")))
	}
	return to
}

// rowsPerPage is the length of the lists. Rendering their rows takes most of a page's time.
const rowsPerPage = 25

// pageOf returns the requested page of a list in memory.
func pageOf[T any](p params, all []T) (rows []T, to pager) {
	n, _ := strconv.Atoi(p.Get("page")) // anything else is the first
	n = min(max(n, 1), max(len(all)-1, 0)/rowsPerPage+1)
	if n > 1 {
		to.First, to.Previous = p.With(), p.With("page", strconv.Itoa(n-1))
	}
	if n*rowsPerPage < len(all) {
		to.Next = p.With("page", strconv.Itoa(n+1))
	}
	return first(all[(n-1)*rowsPerPage:], rowsPerPage), to
}

// time reads an input of the type datetime-local as UTC, or a time in RFC 3339. It is zero if the parameter is empty.
func (p params) time(name string) (time.Time, error) {
	text := p.Get(name)
	for _, layout := range []string{"2006-01-02T15:04", "2006-01-02T15:04:05", time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil || text == "" {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%w: %.40q is not a time such as 2026-12-24T18:00", client.ErrInvalid, text)
}

// number returns 0 unless the parameter is a number.
func (p params) number(name string) uint64 {
	n, _ := strconv.ParseUint(p.Get(name), 10, 64)
	return n
}

// command is a command line that is safe to paste into a shell.
type command string

// covey returns a command. words holds its fixed beginning, and args are quoted as needed.
func covey(words string, args ...any) command {
	text := "covey " + words
	for _, arg := range args {
		text += " " + quote(fmt.Sprint(arg))
	}
	return command(text)
}

// flags adds flags, given as names and values in turn. It leaves out those that are empty or a zero time.
func (c command) flags(pairs ...any) command {
	for i := 0; i+1 < len(pairs); i += 2 {
		value := fmt.Sprint(pairs[i+1])
		if t, ok := pairs[i+1].(time.Time); ok {
			value = stamp(t)
		}
		if value != "" {
			c += command(fmt.Sprintf(" --%s %s", pairs[i], quote(value)))
		}
	}
	return c
}

// operand ends a command with an argument that a user has chosen, and that may look like a flag.
func (c command) operand(text string) command {
	if strings.HasPrefix(text, "-") {
		c += " --"
	}
	return c + command(" "+quote(text))
}

// stamp returns a time for a link or a command, or "" if it is zero.
func stamp(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// inEach returns the command for several apps, since most commands show only one.
func (c command) inEach(apps []string) command {
	if len(apps) <= 1 {
		return c.flags("app", strings.Join(apps, ""))
	}
	words := make([]string, len(apps))
	for i, app := range apps {
		words[i] = quote(app)
	}
	return command(fmt.Sprintf(`for app in %s; do %s --app "$app"; done`, strings.Join(words, " "), c))
}

func quote(text string) string {
	special := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("_-./:@=,+", r))
	}
	if text != "" && !strings.ContainsFunc(text, special) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
