package host

import (
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Part is a piece of a route or of a binding's value: a literal, or what stands between braces.
type Part struct {
	Text       string
	Expression bool
}

// Parts splits a template. Doubled braces stand for themselves, and an unclosed brace does too.
func Parts(template string) (all []Part) {
	var text strings.Builder
	inside := false
	flush := func(expression bool) {
		if text.Len() > 0 {
			all = append(all, Part{text.String(), expression})
		}
		text.Reset()
	}
	for i := 0; i < len(template); i++ {
		c := template[i]
		switch isBrace := c == '{' || c == '}'; {
		case isBrace && i+1 < len(template) && template[i+1] == c:
			text.WriteByte(c)
			i++
		case c == '{' && !inside && strings.Contains(template[i:], "}"), c == '}' && inside:
			flush(inside)
			inside = !inside
		default:
			text.WriteByte(c)
		}
	}
	flush(false)
	return all
}

// pattern matches a text against literals and names. An earlier name takes as much as it can.
type pattern struct {
	*regexp.Regexp
	names []string
}

func newPattern(flags string, parts []Part) pattern {
	var p pattern
	expression := "(?s" + flags + ")^"
	for _, part := range parts {
		if part.Expression {
			p.names = append(p.names, part.Text)
			expression += "(.+)"
		} else {
			expression += regexp.QuoteMeta(strings.ToValidUTF8(part.Text, "\ufffd"))
		}
	}
	p.Regexp = regexp.MustCompile(expression + "$")
	return p
}

// bindingData holds what expressions can name. A name in a later map hides the same one in earlier maps, in any case, even if its value is nil.
type bindingData []map[string]any

// expand evaluates the expressions of a template.
func (d bindingData) expand(template, function string) (string, error) {
	var out strings.Builder
	for _, part := range Parts(template) {
		if !part.Expression {
			out.WriteString(part.Text)
			continue
		}
		value, err := d.evaluate(part.Text, function)
		if err != nil {
			return "", fmt.Errorf("{%s} %w", part.Text, err)
		}
		out.WriteString(value)
	}
	return out.String(), nil
}

var errNoValue = errors.New("has no value in this call")

func (d bindingData) evaluate(expression, function string) (string, error) {
	name, format, _ := strings.Cut(expression, ":")
	switch strings.ToLower(name) { // a sender must not replace these
	case "rand-guid", "sys.randguid":
		if strings.EqualFold(format, "N") {
			return strings.ReplaceAll(newGUID(), "-", ""), nil
		}
		return newGUID(), nil
	case "datetime", "sys.utcnow":
		return formatTime(time.Now().UTC(), format), nil
	case "sys.methodname":
		return function, nil
	}
	var value any = d.merged()
	for field := range strings.SplitSeq(name, ".") {
		value = fieldOf(value, field)
	}
	if value == nil {
		return "", errNoValue
	}
	return textOf(value), nil
}

// merged returns the values that are not hidden.
func (d bindingData) merged() map[string]any {
	all, hidden := map[string]any{}, map[string]bool{}
	for _, values := range slices.Backward(d) {
		for name, value := range values {
			if value != nil && !hidden[folded(name)] {
				all[name] = value
			}
		}
		for name := range values {
			hidden[folded(name)] = true
		}
	}
	return all
}

// folded is the same for names that [strings.EqualFold] takes for equal.
func folded(name string) string { return strings.ToLower(strings.ToUpper(name)) }

// fieldOf returns a field of an object, or nil. It ignores case unless the name matches exactly.
func fieldOf(object any, name string) (found any) {
	all, _ := object.(map[string]any)
	if value, ok := all[name]; ok {
		return value
	}
	first := ""
	for key, value := range all {
		if strings.EqualFold(key, name) && (first == "" || key < first) {
			first = key
			found = value
		}
	}
	return found
}

// formatTime knows the numeric fields of .NET's custom formats.
func formatTime(t time.Time, format string) string {
	if format == "" {
		return t.Format("2006-01-02T15-04-05Z")
	}
	return strings.NewReplacer(
		"yyyy", t.Format("2006"), "yy", t.Format("06"), "MM", t.Format("01"), "dd", t.Format("02"),
		"HH", t.Format("15"), "hh", t.Format("03"), "mm", t.Format("04"), "ss", t.Format("05"), "fff", t.Format(".000")[1:],
	).Replace(format)
}

func newGUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
