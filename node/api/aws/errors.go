package aws

import (
	"fmt"
	"net/http"
	"strings"
)

// Code is a kind of error that AWS's clients recognize.
type Code struct {
	// Name is the code in the JSON and CBOR protocols, and Query in the XML ones.
	Name, Query string
	Status      int
}

// New returns an error with this code. The client sees the message.
func (c Code) New(format string, args ...any) *Error {
	return &Error{c, strings.ToValidUTF8(fmt.Sprintf(format, args...), "\uFFFD")}
}

// SenderFault reports whether repeating the request is pointless.
func (c Code) SenderFault() bool { return c.Status < http.StatusInternalServerError }

// Error is an error response.
type Error struct {
	Code
	Message string
}

func (e *Error) Error() string { return e.Message }

// The codes that all services share, which the models therefore omit.
var (
	errUnsupported = Code{"UnknownOperationException", "InvalidAction", http.StatusBadRequest}
)
