package notify

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"mime"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/tidwall/gjson"
)

// Templates have placeholders but no loops or functions. They run inside the daemon, where
// text/template would let any deployer use unbounded time and memory.
const (
	maxPlaceholders = 100
	maxRendered     = 256 << 10
)

var (
	placeholder = regexp.MustCompile(`\{\{([^{}]*)\}\}`)
	// fieldPath admits none of gjson's wildcards, queries and modifiers.
	fieldPath = regexp.MustCompile(`^(id|time|key|type|source|subject|attributes\.[\w-]+|data(\.[\pL\pN_-]+)*)$`)
)

// checkTemplate validates the placeholders of a template.
func checkTemplate(text string) error {
	found := placeholder.FindAllStringSubmatch(text, -1)
	if len(found) > maxPlaceholders {
		return fmt.Errorf("has %d placeholders; the limit is %d", len(found), maxPlaceholders)
	}
	if len(found) != strings.Count(text, "{{") {
		return errors.New("a {{ has no matching }}")
	}
	for _, m := range found {
		if !fieldPath.MatchString(strings.TrimSpace(m[1])) {
			return fmt.Errorf("unknown placeholder %s; use {{data}}, {{data.FIELD}}, {{attributes.NAME}}, "+
				"{{id}}, {{time}}, {{key}}, {{type}}, {{source}} or {{subject}}", m[0])
		}
	}
	return nil
}

// render fills a checked template with the event's fields. It escapes them for the content
// type, so that an event cannot change the structure of the result.
func (e *Event) render(template, contentType string) (string, error) {
	var out strings.Builder
	syntax := syntaxOf(contentType)
	isJSON := json.Valid(e.Body)
	quoted := false
	done := 0
	for _, at := range placeholder.FindAllStringSubmatchIndex(template, -1) {
		literal := template[done:at[0]]
		out.WriteString(literal)
		quoted = endsQuoted(literal, quoted)
		done = at[1]
		value := e.field(strings.TrimSpace(template[at[2]:at[3]]), isJSON)
		if out.Len()+max(len(value.Raw), len(value.Str)) > maxRendered {
			return "", fmt.Errorf("%w: the template's values exceed %d KiB", ErrUndeliverable, maxRendered>>10)
		}
		out.WriteString(escape(value, syntax, quoted))
	}
	return out.String() + template[done:], nil
}

// field returns the value at path, or null. isJSON tells whether the body is valid JSON.
func (e *Event) field(path string, isJSON bool) gjson.Result {
	text := gjson.Result{Type: gjson.String}
	switch name, rest, _ := strings.Cut(path, "."); {
	case name == "data" && isJSON:
		return gjson.GetBytes(e.Body, cmp.Or(rest, "@this"))
	case path == "data":
		text.Str = string(e.Body)
	case name == "id":
		text.Str = e.ID
	case name == "time":
		text.Str = e.Time.UTC().Format(time.RFC3339)
	case name == "key":
		text.Str = e.Key
	default:
		value, ok := e.Attributes[strings.TrimPrefix(path, "attributes.")]
		if !ok || name == "data" {
			return gjson.Result{}
		}
		text.Str = value
	}
	return text
}

// syntaxOf returns the last part of a media type: "json" for application/problem+json.
func syntaxOf(contentType string) string {
	media, _, _ := mime.ParseMediaType(contentType)
	return media[strings.LastIndexAny(media, "/+")+1:]
}

// endsQuoted reports whether a piece of JSON ends inside a string.
func endsQuoted(text string, quoted bool) bool {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			quoted = !quoted
		}
	}
	return quoted
}

// escape formats a value. In JSON it becomes text inside quotes, and keeps its type outside.
func escape(value gjson.Result, syntax string, quoted bool) string {
	text := value.String()
	if value.Type == gjson.Number {
		text = value.Raw // 12.50 is not 12.5 on an invoice
	}
	switch {
	case syntax == "html", syntax == "xml":
		return html.EscapeString(text)
	case syntax == "x-www-form-urlencoded":
		return url.QueryEscape(text)
	case syntax != "json":
		return text
	case !quoted && value.Type != gjson.String:
		return cmp.Or(text, "null")
	}
	encoded, _ := json.Marshal(text) // strings always encode
	if quoted {
		encoded = encoded[1 : len(encoded)-1]
	}
	return string(encoded)
}
