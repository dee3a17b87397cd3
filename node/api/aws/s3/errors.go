package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/client/wire"
)

// Errors returned by implementations of [Buckets].
var (
	// ErrBucketExists means that the name is taken.
	ErrBucketExists = errors.New("the bucket already exists")
	// ErrBucketName means that the name is not a valid bucket name.
	ErrBucketName = errors.New("invalid bucket name")
	// ErrUnavailable means that the control plane cannot serve the request.
	ErrUnavailable = errors.New("the cluster is unavailable")
	// ErrInUse means that the bucket still has triggers.
	ErrInUse = errdefs.New(errdefs.ErrConflict, "the bucket has triggers; delete them first")
)

// apiError is an S3 error response.
type apiError struct {
	status        int
	code, message string
}

func (e *apiError) Error() string { return e.message }

func refuse(status int, code, message string) error { return &apiError{status, code, message} }

func invalidArgument(message string) error {
	return refuse(http.StatusBadRequest, "InvalidArgument", message)
}

func notImplemented(what string) error {
	return refuse(http.StatusNotImplemented, "NotImplemented", "Covey does not support "+what+".")
}

var (
	errMethod      = refuse(http.StatusMethodNotAllowed, "MethodNotAllowed", "The specified method is not allowed against this resource.")
	errNoBucket    = refuse(http.StatusNotFound, "NoSuchBucket", "The specified bucket does not exist.")
	errACL         = refuse(http.StatusBadRequest, "AccessControlListNotSupported", "ACLs are not supported. Use access keys to control access.")
	errXML         = refuse(http.StatusBadRequest, "MalformedXML", "The XML you provided was not well-formed or did not validate against our published schema.")
	errRange       = refuse(http.StatusRequestedRangeNotSatisfiable, "InvalidRange", "The requested range is not satisfiable.")
	errDigest      = refuse(http.StatusBadRequest, "BadDigest", "The Content-MD5 or checksum value that you specified did not match what the server received.")
	errNotModified = refuse(http.StatusNotModified, "NotModified", "The object was not modified.")
)

// errorMappings maps other packages' errors to S3 errors. The first match wins.
var errorMappings = []struct {
	err    error
	status int
	code   string
}{
	{bucket.ErrNotFound, http.StatusNotFound, "NoSuchKey"},
	{events.ErrDeleted, http.StatusNotFound, "NoSuchBucket"},
	{bucket.ErrNoUpload, http.StatusNotFound, "NoSuchUpload"},
	{bucket.ErrBadPart, http.StatusBadRequest, "InvalidPart"},
	{bucket.ErrPartOrder, http.StatusBadRequest, "InvalidPartOrder"},
	{bucket.ErrSmallPart, http.StatusBadRequest, "EntityTooSmall"},
	{bucket.ErrPartNumber, http.StatusBadRequest, "InvalidArgument"},
	{bucket.ErrBadKey, http.StatusBadRequest, "InvalidArgument"},
	{bucket.ErrText, http.StatusBadRequest, "InvalidArgument"},
	{bucket.ErrMetadata, http.StatusBadRequest, "MetadataTooLarge"},
	{errdefs.ErrTooLarge, http.StatusBadRequest, "EntityTooLarge"},
	{bucket.ErrPrecondition, http.StatusPreconditionFailed, "PreconditionFailed"},
	{bucket.ErrConflict, http.StatusConflict, "ConditionalRequestConflict"},
	{bucket.ErrNotEmpty, http.StatusConflict, "BucketNotEmpty"},
	{bucket.ErrClosed, http.StatusConflict, "OperationAborted"},
	{ErrBucketExists, http.StatusConflict, "BucketAlreadyOwnedByYou"},
	{ErrBucketName, http.StatusBadRequest, "InvalidBucketName"},
	{ErrInUse, http.StatusConflict, "OperationAborted"},
	{auth.ErrDenied, http.StatusForbidden, "AccessDenied"},
	{auth.ErrNoToken, http.StatusForbidden, "AccessDenied"},
	{auth.ErrBadToken, http.StatusForbidden, "InvalidToken"},
	{auth.ErrExpiredToken, http.StatusBadRequest, "ExpiredToken"},
	{auth.ErrUnknownKey, http.StatusForbidden, "InvalidAccessKeyId"},
	{auth.ErrExpiredKey, http.StatusBadRequest, "ExpiredToken"},
	{auth.ErrLostKey, http.StatusForbidden, "InvalidAccessKeyId"},
	{io.ErrUnexpectedEOF, http.StatusBadRequest, "IncompleteBody"},
	{os.ErrDeadlineExceeded, http.StatusBadRequest, "RequestTimeout"},
	// Retryable errors.
	{auth.ErrStale, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{auth.ErrNoVoter, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{errdefs.ErrNoQuorum, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{errdefs.ErrNoLeader, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{errdefs.ErrOutcomeUnknown, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{blob.ErrNotDurable, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{errdefs.ErrOverloaded, http.StatusServiceUnavailable, "SlowDown"},
	{ErrUnavailable, http.StatusServiceUnavailable, "ServiceUnavailable"},
	{context.Canceled, 499, "RequestCanceled"}, // the client is gone
}

// toAPIError maps any error to an S3 error. Unknown errors become an InternalError that
// does not reveal the cause.
func toAPIError(err error) *apiError {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return signatureError(e)
	}
	if e, ok := errors.AsType[*blob.RemoteError](err); ok {
		return &apiError{http.StatusServiceUnavailable, "BlobStoreUnavailable", e.Error()} // SDKs retry any 503
	}
	if e, ok := errors.AsType[*blob.LostError](err); ok && e.Unavailable {
		return &apiError{http.StatusServiceUnavailable, "ServiceUnavailable", e.Error()}
	} else if ok {
		return &apiError{http.StatusInternalServerError, "InternalError", e.Error()}
	}
	if auth.FromGuard(err) { // it names the permission to add
		return &apiError{http.StatusForbidden, "AccessDenied", err.Error()}
	}
	if rest.FailureOf(err).Code == wire.CodeLimit { // of storage, or of state
		return &apiError{http.StatusForbidden, "QuotaExceeded", err.Error()}
	}
	if errors.Is(err, budget.ErrExhausted) {
		return &apiError{http.StatusServiceUnavailable, "SlowDown", err.Error()}
	}
	if errors.Is(err, errdefs.ErrDiskFull) { // it names the space that is needed
		return &apiError{http.StatusInsufficientStorage, "InsufficientStorage", err.Error()}
	}
	for _, k := range errorMappings {
		if errors.Is(err, k.err) {
			return &apiError{k.status, k.code, k.err.Error()}
		}
	}
	return &apiError{http.StatusInternalServerError, "InternalError", "We encountered an internal error. Search the node's log for the request ID."}
}

// signatureError maps a SigV4 error to the code that S3 clients expect.
func signatureError(e *sigv4.Error) *apiError {
	switch e.Code {
	case sigv4.InvalidSignature:
		return &apiError{http.StatusForbidden, "SignatureDoesNotMatch", e.Message}
	case sigv4.IncompleteSignature:
		return &apiError{http.StatusBadRequest, "AuthorizationHeaderMalformed", e.Message}
	case sigv4.UnrecognizedClient:
		return &apiError{http.StatusForbidden, "InvalidToken", e.Message}
	case sigv4.Skewed, sigv4.ExpiredURL:
		return &apiError{http.StatusForbidden, string(e.Code), e.Message}
	default:
		return &apiError{http.StatusBadRequest, string(e.Code), e.Message}
	}
}

// errorBody is the XML body of an error response.
type errorBody struct {
	XMLName   xml.Name `xml:"Error"`
	Code      string
	Message   string
	Resource  string
	RequestID string `xml:"RequestId"`
}

// maxDiscard limits how much of a rejected body is drained. Clients that do not send
// Expect read the response only after sending the body.
const maxDiscard = 16 << 20

// fail writes an error response. If the response has already started, it aborts it so
// that the client notices the truncation.
func (c *call) fail(err error) {
	e := toAPIError(err)
	if e.status == http.StatusInternalServerError {
		c.log.Error().Err(err).Str("invocation", c.id).Str("path", c.r.URL.Path).Msg("S3 request failed")
	}
	if c.status == statusStreaming {
		c.status = e.status
		if e.status != 499 {
			c.log.Warn().Err(err).Str("invocation", c.id).Msg("object download interrupted")
		}
		panic(http.ErrAbortHandler) // net/http aborts the response
	}
	c.status = e.status
	if c.r.Header.Get("Expect") != "" {
		// The client gets no 100 Continue. AWS clients then expect the connection to
		// close.
		c.w.Header().Set("Connection", "close")
	} else if c.r.ContentLength != 0 {
		body := c.r.Body
		if c.principal.ID == "" { // a stranger cannot renew the deadline by trickling
			body = c.untimed
			rest.SetReadDeadline(c.w, time.Now().Add(c.cfg.IdleTimeout))
		}
		_, _ = io.CopyN(io.Discard, body, maxDiscard) // a disconnect surfaces when the response is written
	}
	if e.status == http.StatusServiceUnavailable {
		c.w.Header().Set("Retry-After", "1")
	}
	if e.status != http.StatusNotModified {
		for _, name := range storedHeaders() { // they describe the object, not the error
			c.w.Header().Del(name)
		}
	}
	if e.status == http.StatusNotModified || c.r.Method == http.MethodHead {
		c.w.WriteHeader(e.status)
		return
	}
	_ = c.reply(e.status, errorBody{Code: e.code, Message: e.message, Resource: c.r.URL.Path, RequestID: c.id}) // strings always encode
}

// reply writes an XML response.
func (c *call) reply(status int, document any) error {
	raw, err := xml.Marshal(document)
	if err != nil {
		return err
	}
	raw = append([]byte(xml.Header), raw...)
	c.w.Header().Set("Content-Type", "application/xml")
	c.w.Header().Set("Content-Length", strconv.Itoa(len(raw)))
	c.status = status
	c.w.WriteHeader(status)
	_, _ = c.w.Write(raw) // fails only if the client disconnected
	return nil
}

// empty writes a response without a body.
func (c *call) empty(status int) error {
	c.status = status
	c.w.WriteHeader(status)
	return nil
}

// formatTime formats t for an S3 XML response.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
