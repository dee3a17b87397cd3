package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
	"github.com/covey-dev/covey/node/keys/secrets"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// StatusClientGone is nginx's status for a client that disconnected. It appears only in
// metrics and logs.
const StatusClientGone = 499

// requestError is an error that carries its own HTTP status.
type requestError struct {
	status int
	code   wire.Code
	detail string
}

func (e *requestError) Error() string { return e.detail }

// Error returns an error with the given status and code. The client sees detail.
func Error(status int, code wire.Code, detail string) error {
	return &requestError{status: status, code: code, detail: detail}
}

// BadRequest returns an error with status 400.
func BadRequest(detail string) error {
	return Error(http.StatusBadRequest, wire.CodeBadRequest, detail)
}

// NotFound returns an error with status 404.
func NotFound(what string) error {
	return Error(http.StatusNotFound, wire.CodeNotFound, what)
}

// Failure is an error as the client sees it.
type Failure struct {
	Status int
	Code   wire.Code
	Detail string
	Resend wire.Resend
	// retryAfter is rounded up to seconds for the header; 0 leaves it out.
	retryAfter time.Duration
	Function   *wire.FunctionError
	unhandled  bool
	// These are as in wire.Problem.
	risk     string
	proposal []wire.ProposedSetting
}

// FailureOf maps a Go error to an HTTP status and code. An unknown error becomes
// "internal", and its cause stays hidden from the client.
func FailureOf(err error) Failure {
	if o, ok := knownByType(err); ok {
		return o
	}
	const no, safe, ifIdempotent = wire.ResendNo, wire.ResendSafe, wire.ResendIfIdempotent
	// An error may wrap several of these, and the first match wins.
	for _, known := range []struct {
		err    error
		status int
		code   wire.Code
		resend wire.Resend
	}{
		{errResponseDropped, http.StatusServiceUnavailable, wire.CodeOverloaded, ifIdempotent},
		{budget.ErrExhausted, http.StatusServiceUnavailable, wire.CodeOverloaded, safe},
		{auth.ErrNoToken, http.StatusUnauthorized, wire.CodeUnauthenticated, no},
		{auth.ErrBadToken, http.StatusUnauthorized, wire.CodeUnauthenticated, no},
		{auth.ErrExpiredToken, http.StatusUnauthorized, wire.CodeUnauthenticated, no},
		{auth.ErrUnknownKey, http.StatusForbidden, wire.CodeUnauthenticated, no},
		{auth.ErrExpiredKey, http.StatusForbidden, wire.CodeUnauthenticated, no},
		{auth.ErrLostKey, http.StatusForbidden, wire.CodeUnauthenticated, no},
		{auth.ErrStale, http.StatusServiceUnavailable, wire.CodeUnavailable, safe},
		{auth.ErrNoVoter, http.StatusServiceUnavailable, wire.CodeUnavailable, safe},
		{auth.ErrDenied, http.StatusForbidden, wire.CodeDenied, no},
		{secrets.ErrUnusable, http.StatusConflict, wire.CodeConflict, no},
		{deploy.ErrNoNode, http.StatusUnprocessableEntity, wire.CodeNoNode, no},
		{deploy.ErrCheckFailed, http.StatusUnprocessableEntity, wire.CodeCheckFailed, no},
		{deploy.ErrVulnerable, http.StatusUnprocessableEntity, wire.CodeVulnerable, no},
		{plugins.ErrNotFound, http.StatusNotFound, wire.CodeNotFound, no},
		{plugins.ErrJob, http.StatusBadRequest, wire.CodeAsyncOnly, no},
		{plugins.ErrTooDeep, http.StatusBadRequest, wire.CodeTooDeep, no},
		{plugins.ErrDraining, http.StatusServiceUnavailable, wire.CodeDraining, safe},

		{errdefs.ErrNoLeader, http.StatusServiceUnavailable, wire.CodeNoQuorum, safe},
		// A retry with the same request id is deduplicated.
		{errdefs.ErrNoQuorum, http.StatusServiceUnavailable, wire.CodeNoQuorum, ifIdempotent},
		{errdefs.ErrOutcomeUnknown, http.StatusServiceUnavailable, wire.CodeUnavailable, ifIdempotent},
		{errdefs.ErrNotFound, http.StatusNotFound, wire.CodeNotFound, no},
		{errdefs.ErrInvalid, http.StatusBadRequest, wire.CodeBadRequest, no},
		{errdefs.ErrConflict, http.StatusConflict, wire.CodeConflict, no},
		{events.ErrQuota, http.StatusForbidden, wire.CodeLimit, no},
		{errdefs.ErrDiskFull, http.StatusInsufficientStorage, wire.CodeUnavailable, no},
		{errdefs.ErrTooLarge, http.StatusRequestEntityTooLarge, wire.CodeTooLarge, no},
		{blob.ErrNotDurable, http.StatusServiceUnavailable, wire.CodeUnavailable, ifIdempotent},
		{errdefs.ErrOverloaded, http.StatusTooManyRequests, wire.CodeOverloaded, safe},

		// The instance used its full timeout and has been killed.
		{plugins.ErrTimeout, http.StatusGatewayTimeout, wire.CodeTimeout, no},
		{os.ErrDeadlineExceeded, http.StatusRequestTimeout, wire.CodeRequestTimeout, no},
		{context.DeadlineExceeded, http.StatusGatewayTimeout, wire.CodeTimeout, no},
		{plugins.ErrCanceled, StatusClientGone, wire.CodeCanceled, no},
		{context.Canceled, StatusClientGone, wire.CodeCanceled, no},
		{frame.ErrTooLarge, http.StatusRequestEntityTooLarge, wire.CodeTooLarge, no},
		{plugins.ErrNotStarted, http.StatusServiceUnavailable, wire.CodeUnavailable, safe},
	} {
		if !errors.Is(err, known.err) {
			continue
		}
		o := Failure{Status: known.status, Code: known.code, Resend: known.resend, Detail: err.Error()}
		if o.Resend != no {
			o.retryAfter = time.Second
		}
		if o.Resend == safe && errors.Is(err, errdefs.ErrOutcomeUnknown) {
			o.Resend = ifIdempotent
		}
		return o
	}
	return Failure{
		Status: http.StatusInternalServerError, Code: wire.CodeInternal, Resend: wire.ResendIfIdempotent,
		Detail: "internal error; search the node's log for the request id",
	}
}

// knownByType handles the errors that carry data.
func knownByType(err error) (Failure, bool) {
	if e, ok := errors.AsType[*requestError](err); ok {
		return Failure{Status: e.status, Code: e.code, Detail: e.detail, Resend: wire.ResendNo}, true
	}
	if e, ok := errors.AsType[*unconfirmedError](err); ok {
		return Failure{Status: http.StatusConflict, Code: wire.CodeConflict, Detail: e.Error(), Resend: wire.ResendNo, risk: e.risk}, true
	}
	if e, ok := errors.AsType[*deploy.StartCheckError](err); ok {
		return Failure{Status: http.StatusUnprocessableEntity, Code: wire.CodeCheckFailed, Detail: err.Error(), Resend: wire.ResendNo, proposal: e.Proposal}, true
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return Failure{Status: http.StatusForbidden, Code: wire.CodeUnauthenticated, Detail: e.Message, Resend: wire.ResendNo}, true
	}
	if e, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return Failure{
			Status: http.StatusRequestEntityTooLarge, Code: wire.CodeTooLarge, Resend: wire.ResendNo,
			Detail: "the body is larger than " + strconv.FormatInt(e.Limit, 10) + " bytes",
		}, true
	}
	if e, ok := errors.AsType[*plugins.BusyError](err); ok {
		resend := wire.ResendSafe
		if e.Absent { // no machine will join within a client's retries
			resend = wire.ResendNo
		}
		return Failure{
			Status: http.StatusTooManyRequests, Code: wire.CodeBusy, Detail: e.Error(), Resend: resend,
			retryAfter: max(e.RetryAfter, time.Second),
		}, true
	}
	if e, ok := errors.AsType[*plugins.StartError](err); ok {
		return Failure{Status: http.StatusServiceUnavailable, Code: wire.CodeStartFailed, Detail: e.Error(), Resend: wire.ResendNo}, true
	}
	if e, ok := errors.AsType[*plugins.UnknownOutcomeError](err); ok {
		return Failure{Status: http.StatusBadGateway, Code: wire.CodeUnknownOutcome, Detail: e.Error(), Resend: wire.ResendIfIdempotent}, true
	}
	if e, ok := errors.AsType[*plugins.FunctionError](err); ok {
		return FunctionFailure(e), true
	}
	if e, ok := errors.AsType[*blob.RemoteError](err); ok {
		return Failure{Status: http.StatusServiceUnavailable, Code: wire.CodeUnavailable, Detail: e.Error(), Resend: wire.ResendIfIdempotent, retryAfter: time.Second}, true
	}
	if e, ok := errors.AsType[*blob.LostError](err); ok && e.Unavailable {
		return Failure{Status: http.StatusServiceUnavailable, Code: wire.CodeUnavailable, Detail: e.Error(), Resend: wire.ResendNo}, true
	} else if ok {
		return Failure{Status: http.StatusInternalServerError, Code: wire.CodeInternal, Detail: e.Error(), Resend: wire.ResendNo}, true
	}
	if e, ok := errors.AsType[*state.RefusalError](err); ok {
		status, code := refusalStatus(e.Code)
		return Failure{Status: status, Code: code, Detail: e.Message, Resend: wire.ResendNo}, true
	}
	return Failure{}, false
}

// FunctionFailure converts an error that the function raised. The status is 500 so that
// simple clients do not mistake it for success. The code and a header distinguish it
// from a platform error.
func FunctionFailure(e *plugins.FunctionError) Failure {
	return Failure{
		Status: http.StatusInternalServerError, Code: wire.CodeFunctionError, Detail: "the function failed",
		Resend: wire.ResendNo, Function: FunctionError(e), unhandled: e.Unhandled,
	}
}

// FunctionError splits the stack into lines, as Lambda's clients expect it.
func FunctionError(e *plugins.FunctionError) *wire.FunctionError {
	f := &wire.FunctionError{Type: e.Type, Message: e.Message}
	if e.Stack != "" {
		f.Stack = strings.Split(strings.TrimRight(e.Stack, "\n"), "\n")
	}
	return f
}

// refusalStatus maps a refusal by the state machine to a status and code.
func refusalStatus(code clusterpb.RefusalCode) (int, wire.Code) {
	switch code {
	case clusterpb.RefusalCode_REFUSAL_CODE_INVALID:
		return http.StatusBadRequest, wire.CodeBadRequest
	case clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND:
		return http.StatusNotFound, wire.CodeNotFound
	case clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT:
		return http.StatusPreconditionFailed, wire.CodePrecondition
	case clusterpb.RefusalCode_REFUSAL_CODE_LIMIT:
		return http.StatusForbidden, wire.CodeLimit
	case clusterpb.RefusalCode_REFUSAL_CODE_NO_NODE:
		return http.StatusUnprocessableEntity, wire.CodeNoNode
	case clusterpb.RefusalCode_REFUSAL_CODE_NOT_BOOTSTRAPPED:
		return http.StatusServiceUnavailable, wire.CodeUnavailable
	default:
		// The remaining codes (exists, removed, expired, in use, upgrade) are all conflicts.
		return http.StatusConflict, wire.CodeConflict
	}
}

// Problem returns the failure as an RFC 9457 problem document.
func (f Failure) Problem(id string) wire.Problem {
	title := http.StatusText(f.Status)
	if f.Status == StatusClientGone {
		title = "Client Closed Request"
	}
	return wire.Problem{
		Type: "urn:covey:error:" + string(f.Code), Title: title, Status: f.Status, Detail: f.Detail,
		Code: f.Code, RequestID: id, Resend: f.Resend, Risk: f.risk, Proposal: f.proposal, Error: f.Function,
	}
}

// Write sends the failure as application/problem+json.
func (f Failure) Write(w http.ResponseWriter, id string) {
	h := w.Header()
	f.writeHeaders(h, id)
	h.Set("Content-Type", "application/problem+json")
	body, _ := json.Marshal(f.Problem(id)) // it holds only strings and numbers
	h.Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(f.Status)
	_, _ = w.Write(body) // fails only if the client disconnected
}

// writeHeaders sets the headers that all dialects share.
func (f Failure) writeHeaders(h http.Header, id string) {
	h.Set(wire.HeaderRequestID, id)
	h.Set("X-Content-Type-Options", "nosniff")
	if f.Function != nil {
		h.Set(wire.HeaderFunctionError, ErrorKind(f.unhandled))
	}
	h.Set(wire.HeaderError, string(f.Code))
	if f.retryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(f.retryAfter.Seconds()))))
	}
	if f.Status == http.StatusUnauthorized {
		h.Set("Www-Authenticate", `Bearer realm="covey"`)
	}
}

// ErrorKind returns Lambda's term for a returned ("Handled") or raised ("Unhandled")
// error.
func ErrorKind(unhandled bool) string {
	if unhandled {
		return "Unhandled"
	}
	return "Handled"
}

// WriteLambda sends the failure in Lambda's error format.
func (f Failure) WriteLambda(w http.ResponseWriter, id, kind, reason string) {
	document := map[string]string{"Type": "User", "Message": f.Detail, "message": f.Detail}
	if f.Status >= http.StatusInternalServerError {
		document["Type"] = "Service"
	}
	if reason != "" {
		document["Reason"] = reason
	}
	body, _ := json.Marshal(document) // it holds only strings
	h := w.Header()
	f.writeHeaders(h, id)
	h.Set("X-Amzn-Errortype", kind)
	h.Set("X-Amzn-Requestid", id)
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(f.Status)
	_, _ = w.Write(body) // fails only if the client disconnected
}

// ErrNoEvents means that the event system is not running on this node.
var ErrNoEvents = &requestError{status: http.StatusServiceUnavailable, code: wire.CodeUnavailable, detail: "the event system is not running on this node"}

var errResponseDropped = errors.New("the request was executed, but its response was dropped")

// Dropped marks a refusal by the budget that came after the request had taken effect,
// so that clients do not simply send it again. It leaves other errors unchanged.
func Dropped(err error) error {
	if err != nil && errors.Is(err, budget.ErrExhausted) {
		return fmt.Errorf("%w: %w", errResponseDropped, err)
	}
	return err
}
