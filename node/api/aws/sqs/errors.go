package sqs

import (
	"errors"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// refusal is an error as SQS names it.
type refusal struct {
	status int
	// code is its name in the older protocol.
	code, message string
}

func (e *refusal) Error() string { return e.message }

func refuse(status int, code, message string) error { return &refusal{status, code, message} }

func invalid(message string) error {
	return refuse(http.StatusBadRequest, "InvalidParameterValue", message)
}

var (
	errNoQueue     = refuse(http.StatusBadRequest, "AWS.SimpleQueueService.NonExistentQueue", "The specified queue does not exist.")
	errOperation   = refuse(http.StatusBadRequest, "InvalidAction", "This cluster does not have that operation of SQS.")
	errReceipt     = refuse(http.StatusBadRequest, "ReceiptHandleIsInvalid", "The input receipt handle is invalid.")
	errNotInFlight = refuse(http.StatusBadRequest, "AWS.SimpleQueueService.MessageNotInflight", "The message referred to is not in flight.")
)

// name is the error's name in the newer protocol.
func (e *refusal) name() string {
	if e.code == "AWS.SimpleQueueService.NonExistentQueue" {
		return "QueueDoesNotExist"
	}
	return e.code[strings.LastIndex(e.code, ".")+1:]
}

func (e *refusal) fault() string {
	if e.status < http.StatusInternalServerError {
		return "Sender"
	}
	return "Receiver"
}

// refusalOf is the one place where an error becomes SQS's.
func refusalOf(err error) *refusal {
	if e, ok := errors.AsType[*refusal](err); ok {
		return e
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return &refusal{http.StatusForbidden, string(e.Code), e.Message}
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &refusal{http.StatusBadRequest, "InvalidParameterValue", "The request is too large."}
	}
	if errors.Is(err, events.ErrInvalid) {
		return &refusal{http.StatusBadRequest, "InvalidParameterValue", err.Error()} // it says what is wrong
	}
	for _, known := range []struct {
		err    error
		status int
		code   string
	}{
		{publish.ErrNoSource, http.StatusBadRequest, "AWS.SimpleQueueService.NonExistentQueue"},
		{auth.ErrDenied, http.StatusForbidden, "AccessDenied"},
		{auth.ErrNoToken, http.StatusForbidden, "MissingAuthenticationToken"},
		{auth.ErrUnknownKey, http.StatusForbidden, "InvalidClientTokenId"},
		{auth.ErrExpiredKey, http.StatusForbidden, "ExpiredToken"},
		{auth.ErrLostKey, http.StatusForbidden, "InvalidClientTokenId"},
		{events.ErrOverloaded, http.StatusServiceUnavailable, "ThrottlingException"},
		{events.ErrUnavailable, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{events.ErrOutcomeUnknown, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{events.ErrDiskFull, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{blob.ErrNoSpace, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{blob.ErrNotDurable, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{auth.ErrNoKeeper, http.StatusServiceUnavailable, "ServiceUnavailable"},
	} {
		if errors.Is(err, known.err) {
			return &refusal{known.status, known.code, known.err.Error()}
		}
	}
	return &refusal{http.StatusInternalServerError, "InternalFailure", "The node's log has the cause, under the request id."}
}

// refused is refusalOf for a whole request; what nobody expected is logged.
func (c *call) refused(err error) *refusal {
	e := refusalOf(err)
	if e.status == http.StatusInternalServerError && c.ctx().Err() == nil {
		c.log.Error().Err(err).Str("invocation", c.id).Msg("queue request failed inside")
	}
	return e
}
