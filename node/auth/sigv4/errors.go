package sigv4

// Code is an AWS error code. Clients display it and act on it.
type Code string

// Error codes used by this package and its callers.
const (
	// MissingToken means that the request has no credentials.
	MissingToken Code = "MissingAuthenticationTokenException"
	// IncompleteSignature means that parts of the signature are missing or malformed.
	IncompleteSignature Code = "IncompleteSignatureException"
	// InvalidSignature means that the signature is wrong or outside its validity
	// period.
	InvalidSignature Code = "InvalidSignatureException"
	// UnrecognizedClient means that the credentials are unknown or of an unsupported
	// kind.
	UnrecognizedClient Code = "UnrecognizedClientException"
	// ExpiredToken means that the access key has expired.
	ExpiredToken Code = "ExpiredTokenException"
	// InvalidRequest means that a header that S3 requires is missing or invalid.
	InvalidRequest Code = "InvalidRequest"
	// Skewed means that the client's clock is too far off. S3 clients compensate
	// automatically.
	Skewed Code = "RequestTimeTooSkewed"
	// ExpiredURL means that a presigned S3 URL has expired.
	ExpiredURL Code = "AccessDenied"
	// IncompleteBody means that an S3 payload is malformed or truncated.
	IncompleteBody Code = "IncompleteBody"
	// ContentMismatch means that the payload does not match the signed hash.
	ContentMismatch Code = "XAmzContentSHA256Mismatch"
)

// Error tells the client why its request was rejected.
type Error struct {
	Code    Code
	Message string
}

func (e *Error) Error() string { return e.Message }

func incomplete(message string) error { return &Error{Code: IncompleteSignature, Message: message} }

func invalid(message string) error { return &Error{Code: InvalidSignature, Message: message} }

var errQuery = invalid("The query string is malformed and cannot be verified.")
