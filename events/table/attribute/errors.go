package attribute

import (
	"fmt"
	"unicode/utf8"
)

const (
	// maxExcerptBytes holds any placeholder of an expression, and any valid number.
	maxExcerptBytes = 255

	invalidParameter = "One or more parameter values were invalid: "
	tooDeep          = "Nesting Levels have exceeded supported limits: " +
		"Attributes in the item have nested levels beyond supported limit"
)

// Error is a mistake in a request, which DynamoDB reports as a ValidationException.
// Repeating the request does not help.
type Error struct {
	// Message is DynamoDB's text, because clients match on it. It never quotes a stored item.
	Message string
}

// Errorf returns an [*Error]. Pass a request's text through [Excerpt] before quoting it.
func Errorf(format string, args ...any) error {
	return &Error{Message: fmt.Sprintf(format, args...)}
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Excerpt shortens text from a request to a length that suits an error message.
func Excerpt(text string) string {
	if len(text) <= maxExcerptBytes {
		return text
	}
	end := maxExcerptBytes
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + "..."
}
