package wire

// Code is the stable name of an error. Clients switch on it, never on the text.
type Code string

// API error codes. The meaning of a code never changes.
const (
	CodeBadRequest      Code = "bad_request"
	CodeUnauthenticated Code = "unauthenticated"
	CodeDenied          Code = "denied"
	CodeTLSRequired     Code = "tls_required"
	CodeNotFound        Code = "not_found"
	CodeMethod          Code = "method_not_allowed"
	CodeConflict        Code = "conflict"
	CodePrecondition    Code = "precondition_failed"
	CodeTooLarge        Code = "too_large"
	CodeRequestTimeout  Code = "request_timeout"
	CodeNotIdempotent   Code = "not_idempotent"
	CodeBusy            Code = "busy"
	CodeAsyncOnly       Code = "async_only"
	CodeTooDeep         Code = "too_deep"
	CodeStartFailed     Code = "start_failed"
	CodeCheckFailed     Code = "check_failed"
	CodeVulnerable      Code = "vulnerable"
	CodeFunctionError   Code = "function_error"
	CodeUnknownOutcome  Code = "unknown_outcome"
	CodeTimeout         Code = "timeout"
	CodeCanceled        Code = "canceled"
	CodeDraining        Code = "draining"
	CodeNoQuorum        Code = "no_quorum"
	CodeOverloaded      Code = "overloaded"
	CodeNotImplemented  Code = "not_implemented"
	CodeLimit           Code = "limit"
	CodeNoNode          Code = "no_node"
	CodeUnavailable     Code = "unavailable"
	CodeInternal        Code = "internal"
)

// Resend indicates whether a failed call may be retried.
type Resend string

// Values of Resend.
const (
	// ResendNo means that a retry would get the same response.
	ResendNo Resend = "no"
	// ResendSafe means that the call did not start.
	ResendSafe Resend = "safe"
	// ResendIfIdempotent means that it may have run.
	ResendIfIdempotent Resend = "if_idempotent"
)

// HeaderConfirm, with the value true, lets a request open a guarded route, or change a setting in a way that deletes data.
const HeaderConfirm = "X-Covey-Confirm"

// Problem is the error document (RFC 9457, application/problem+json).
type Problem struct {
	// Type is "urn:covey:error:" and the code.
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail,omitempty"`

	Code      Code   `json:"code"`
	RequestID string `json:"request_id"`
	Resend    Resend `json:"resend" enum:"no,safe,if_idempotent"`
	// Risk is set if the request needs a confirmation, as in "open route admin, which would be public".
	// To give it, repeat the request with the header X-Covey-Confirm: true.
	Risk string `json:"risk,omitempty"`
	// Proposal may be set for [CodeCheckFailed]. With these settings the version would probably start.
	Proposal []ProposedSetting `json:"proposal,omitempty"`
	// Error is set only for [CodeFunctionError].
	Error *FunctionError `json:"error,omitempty"`
}

// FunctionError is an error raised by a function, in Lambda's format.
type FunctionError struct {
	Type    string   `json:"errorType"`
	Message string   `json:"errorMessage"`
	Stack   []string `json:"stackTrace,omitempty"`
}
