package cloudevent

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"
)

// Parse decodes a request or response in any of the three modes. It returns ErrNone for
// plain HTTP, and other errors for malformed events. An empty batch is valid.
func Parse(header http.Header, body []byte) ([]Event, error) {
	contentType := mediaType(header.Get("Content-Type"))
	var e Event
	var err error
	switch {
	// Check the batch type first, because the structured type is a prefix of it.
	case strings.HasPrefix(contentType, "application/cloudevents-batch"):
		if contentType != mediaType(BatchType) {
			return nil, fmt.Errorf("CloudEvents as %s are not supported, only as JSON", contentType)
		}
		return parseBatch(body)
	case strings.HasPrefix(contentType, "application/cloudevents"):
		if contentType != mediaType(StructuredType) {
			return nil, fmt.Errorf("CloudEvents as %s are not supported, only as JSON", contentType)
		}
		e, err = parseStructured(body)
	case header.Get("ce-specversion") != "":
		e, err = parseBinary(header, body)
	default:
		return nil, ErrNone
	}
	if err != nil {
		return nil, err
	}
	return []Event{e}, nil
}

func parseBinary(header http.Header, body []byte) (Event, error) {
	e := Event{DataContentType: header.Get("Content-Type")}
	if len(body) > 0 {
		e.Data = body
	}
	for key, values := range header {
		name, ok := strings.CutPrefix(strings.ToLower(key), "ce-")
		if !ok {
			continue
		}
		if !validName(name) || name == "datacontenttype" || name == "data" {
			return Event{}, fmt.Errorf("header %s is not a CloudEvent attribute", key)
		}
		if len(values) != 1 {
			return Event{}, fmt.Errorf("header %s appears %d times", key, len(values))
		}
		value, err := unescape(values[0])
		if err != nil {
			return Event{}, fmt.Errorf("header %s: %w", key, err)
		}
		if err := e.set(name, value); err != nil {
			return Event{}, err
		}
	}
	return e, e.Validate()
}

// unescape performs one round of percent-decoding. It tolerates stray percent signs and
// the quoted strings that older senders use.
func unescape(s string) (string, error) {
	if len(s) >= 2 && s[0] == '"' && s[len(s)-1] == '"' {
		s = unquote(s[1 : len(s)-1])
	}
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] == '%' && i+2 < len(s) {
			high, okHigh := hexValue(s[i+1])
			low, okLow := hexValue(s[i+2])
			if okHigh && okLow {
				out = append(out, high<<4|low)
				i += 2
				continue
			}
		}
		out = append(out, s[i])
	}
	if !utf8.Valid(out) {
		return "", errors.New("is not UTF-8")
	}
	return string(out), nil
}

func unquote(s string) string {
	var out strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) {
			i++
		}
		out.WriteByte(s[i])
	}
	return out.String()
}

func hexValue(c byte) (byte, bool) {
	switch {
	case '0' <= c && c <= '9':
		return c - '0', true
	case 'a' <= c && c <= 'f':
		return c - 'a' + 10, true
	case 'A' <= c && c <= 'F':
		return c - 'A' + 10, true
	}
	return 0, false
}
