// Package redact masks the values of secrets in text that Covey records, such as logs and errors.
//
// It guards against accidents, as when a library's error quotes a URL with a key. A function that wants to reveal its
// secrets can always encode them first.
package redact

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// Mask replaces each value.
	Mask = "[secret]"
	// MinLength is the size in bytes of the shortest value that is masked. Shorter ones occur in ordinary text.
	MinLength = 8
)

// Masker replaces a set of values. A nil Masker changes nothing. It is safe for concurrent use.
type Masker struct {
	patterns []string // longest first, so that a value wins over its own parts
	replacer *strings.Replacer
}

// New returns a Masker for some secrets, or nil if none of them is long enough.
func New(secrets ...[]byte) *Masker {
	var patterns []string
	for _, secret := range secrets {
		for _, part := range parts(string(secret)) {
			if len(part) >= MinLength {
				patterns = append(patterns, spellings(part)...)
			}
		}
	}
	if patterns == nil {
		return nil
	}
	slices.SortFunc(patterns, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
	patterns = slices.Compact(patterns)
	var pairs []string
	for _, pattern := range patterns {
		pairs = append(pairs, pattern, Mask)
	}
	return &Masker{patterns: patterns, replacer: strings.NewReplacer(pairs...)}
}

// parts returns a secret, and the pieces of it that appear alone: logs are read by line, and a driver may quote only a URL's password.
func parts(secret string) []string {
	secret = strings.TrimSpace(secret)
	all := []string{secret}
	for line := range strings.Lines(secret) {
		all = append(all, strings.TrimSpace(line))
	}
	if u, err := url.Parse(secret); err == nil {
		password, _ := u.User.Password()
		all = append(all, password)
	}
	return all
}

// spellings returns text as it is, and as the usual libraries write it inside a URL or a quoted string.
func spellings(text string) []string {
	var quoted bytes.Buffer
	encoder := json.NewEncoder(&quoted)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // a string always encodes
	inJSON := strings.TrimSuffix(quoted.String()[1:], "\"\n")
	var inGo bytes.Buffer
	json.HTMLEscape(&inGo, []byte(inJSON))
	inQuery := url.QueryEscape(text)
	inPart := strings.ReplaceAll(inQuery, "+", "%20")
	return []string{
		text, inJSON, inGo.String(), onlyASCII(inJSON), inQuery, inPart, url.PathEscape(text),
		strings.ReplaceAll(inPart, "%2F", "/"), // Python's quote
		keptByJavaScript.Replace(inPart),
	}
}

// keptByJavaScript undoes the escapes that encodeURIComponent does not make.
var keptByJavaScript = strings.NewReplacer("%21", "!", "%27", "'", "%28", "(", "%29", ")", "%2A", "*")

// onlyASCII escapes the other characters of a JSON string, as Python does.
func onlyASCII(text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < utf8.RuneSelf {
			out = append(out, byte(unit))
		} else {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return string(out)
}

// Text returns text with each secret masked.
func (m *Masker) Text(text string) string {
	if m == nil {
		return text
	}
	return m.replacer.Replace(text)
}

// JSON is Text for a valid JSON value, and returns a valid one. It finds a secret however the value escapes it.
func (m *Masker) JSON(value json.RawMessage) json.RawMessage {
	if m == nil || bytes.IndexByte(value, '\\') < 0 && m.Text(string(value)) == string(value) {
		return value
	}
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	var decoded any
	_ = decoder.Decode(&decoded) // it is valid
	masked, _ := json.Marshal(m.decoded(decoded))
	return masked
}

func (m *Masker) decoded(value any) any {
	switch value := value.(type) {
	case string:
		return m.Text(value)
	case json.Number:
		if masked := m.Text(value.String()); masked != value.String() {
			return masked
		}
	case []any:
		for i, item := range value {
			value[i] = m.decoded(item)
		}
	case map[string]any:
		masked := make(map[string]any, len(value))
		for name, item := range value {
			masked[m.Text(name)] = m.decoded(item)
		}
		return masked
	}
	return value
}

// Boundary returns where to split text, at limit or else before it, so that neither piece has half of a secret.
// The end of text may be the start of one. The result is above 0 if limit is.
func (m *Masker) Boundary(text []byte, limit int) int {
	if m == nil {
		return limit
	}
	for start := max(1, limit-len(m.patterns[0])+1); start < limit; start++ {
		for _, pattern := range m.patterns {
			seen := text[start:min(len(text), start+len(pattern))]
			if start+len(pattern) > limit && string(seen) == pattern[:len(seen)] {
				return start
			}
		}
	}
	return limit
}
