package sqs

import (
	"errors"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// apiError is an SQS error response.
type apiError struct {
	status int
	// code is the error code in the query protocol.
	code, message string
}

func (e *apiError) Error() string { return e.message }

func refuse(status int, code, message string) error { return &apiError{status, code, message} }

func invalid(message string) error {
	return refuse(http.StatusBadRequest, "InvalidParameterValue", message)
}

var (
	errNoQueue     = refuse(http.StatusBadRequest, "AWS.SimpleQueueService.NonExistentQueue", "The specified queue does not exist.")
	errOperation   = refuse(http.StatusBadRequest, "InvalidAction", "This SQS operation is not supported.")
	errReceipt     = refuse(http.StatusBadRequest, "ReceiptHandleIsInvalid", "The input receipt handle is invalid.")
	errNotInFlight = refuse(http.StatusBadRequest, "AWS.SimpleQueueService.MessageNotInflight", "The message referred to is not in flight.")
)

// name returns the error code in the JSON protocol.
func (e *apiError) name() string {
	if e.code == "AWS.SimpleQueueService.NonExistentQueue" {
		return "QueueDoesNotExist"
	}
	return e.code[strings.LastIndex(e.code, ".")+1:]
}

func (e *apiError) fault() string {
	if e.status < http.StatusInternalServerError {
		return "Sender"
	}
	return "Receiver"
}

// toAPIError maps any error to an SQS error.
func toAPIError(err error) *apiError {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return &apiError{http.StatusForbidden, string(e.Code), e.Message}
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return &apiError{http.StatusBadRequest, "InvalidParameterValue", "The request is too large."}
	}
	if errors.Is(err, events.ErrQuota) {
		return &apiError{http.StatusForbidden, "OverLimit", err.Error()}
	}
	if errors.Is(err, budget.ErrExhausted) {
		return &apiError{http.StatusServiceUnavailable, "ThrottlingException", err.Error()}
	}
	if errors.Is(err, events.ErrInvalid) {
		return &apiError{http.StatusBadRequest, "InvalidParameterValue", err.Error()} // keep the validation details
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
		{raftgroup.ErrNoQuorum, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{events.ErrUnavailable, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{events.ErrOutcomeUnknown, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{events.ErrDiskFull, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{blob.ErrNoSpace, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{blob.ErrNotDurable, http.StatusServiceUnavailable, "ServiceUnavailable"},
		{auth.ErrNoVoter, http.StatusServiceUnavailable, "ServiceUnavailable"},
	} {
		if errors.Is(err, known.err) {
			return &apiError{known.status, known.code, known.err.Error()}
		}
	}
	return &apiError{http.StatusInternalServerError, "InternalFailure", "Internal error. Search the node's log for the request ID."}
}

// requestError is like toAPIError but also logs internal errors.
func (c *call) requestError(err error) *apiError {
	e := toAPIError(err)
	if e.status == http.StatusInternalServerError && c.ctx().Err() == nil {
		c.log.Error().Err(err).Str("invocation", c.id).Msg("SQS request failed")
	}
	return e
}
