package frame

import "fmt"

// ErrorResponseTooLarge is the Type of the Failure of a call whose response exceeds a limit. A node does not
// retry such a call, because it would repeat the function's effects and then fail in the same way.
const ErrorResponseTooLarge = "ResponseTooLarge"

// ErrorBadResult is the Type of the Failure of a call whose handler has returned a result that cannot be encoded.
// A node does not retry such a call either.
const ErrorBadResult = "BadResult"

// ExceedsLimit returns the message for a response that is larger than its node allows. It does not
// suggest a stream, because a stored or nested result has the same limit.
func ExceedsLimit(limit int64) string {
	return fmt.Sprintf("the response exceeds the limit of %d bytes; put the data in a bucket, or raise `covey start --max-body` on every node", limit)
}
