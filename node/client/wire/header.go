package wire

// Headers of the native invocation route. They are not passed to the function.
const (
	// HeaderRequestID carries the request ID in both directions. A caller may choose it
	// (see [ValidRequestID]) and must reuse it on retries.
	HeaderRequestID = "X-Covey-Request-Id"
	// HeaderVersion names the version that ran, "app/name:3".
	HeaderVersion = "X-Covey-Version"
	// HeaderNode names the node that ran the call.
	HeaderNode = "X-Covey-Node"
	// HeaderStart is "cold" or "warm".
	HeaderStart = "X-Covey-Start"
	// HeaderFunctionError is set, to "Handled" or "Unhandled", when the function
	// failed rather than the platform.
	HeaderFunctionError = "X-Covey-Function-Error"
	// HeaderError carries the [Code] of a platform error. Functions cannot set it, so
	// it distinguishes platform errors from a function's own status.
	HeaderError = "X-Covey-Error"
	// HeaderLog, set to "tail", requests the tail of the call's log. In the response it
	// carries the log in base64.
	HeaderLog = "X-Covey-Log"
	// HeaderLength repeats the Content-Length of a download, which a proxy may drop.
	HeaderLength = "X-Covey-Length"
	// HeaderDigest is "sha256:" and the hexadecimal digest of downloaded code.
	HeaderDigest = "X-Covey-Digest"
	// HeaderTimeout is how long the caller waits, in milliseconds.
	HeaderTimeout = "X-Covey-Timeout-Ms"
	// HeaderKey routes related calls, and does not order them. Calls with the same key get the same version of a
	// weighted alias and, if the function has affinity, the same node.
	HeaderKey = "X-Covey-Key"
	// HeaderResend, set to "unknown", marks a retry after an unknown outcome. The call
	// is rejected with [CodeNotIdempotent] unless the function is declared idempotent.
	HeaderResend = "X-Covey-Resend"
	// HeaderAsync, set to "true", makes the call asynchronous: the node responds with
	// 202 once it is stored. See [Accepted].
	HeaderAsync = "X-Covey-Async"
	// HeaderDelay postpones an asynchronous call by so many milliseconds; see [CallOptions.DelayMS].
	HeaderDelay = "X-Covey-Delay-Ms"
	// HeaderGroup, HeaderPriority, HeaderOrderKey, HeaderUnique and HeaderAfter are the [CallOptions] of those names, in UTF-8 and unescaped.
	HeaderGroup    = "X-Covey-Group"
	HeaderPriority = "X-Covey-Priority"
	HeaderOrderKey = "X-Covey-Order-Key"
	HeaderUnique   = "X-Covey-Unique"
	HeaderAfter    = "X-Covey-After"
	// HeaderReplace, set to "true", is [CallOptions.Replace].
	HeaderReplace = "X-Covey-Replace"
	// HeaderOnce, set to "true", gives a queued asynchronous call one attempt, which must begin
	// within a minute. The call leaves no dead letter.
	HeaderOnce = "X-Covey-Once"
	// HeaderWatched, set to "true", says that someone waits for an asynchronous call. Its retries then
	// begin within two seconds, unless the function has a backoff of its own. It may run for 15 minutes, unless the function has a timeout.
	HeaderWatched = "X-Covey-Watched"
	// HeaderOnlyLocal, set to "true", asks a node to refuse the download of a result with 409 if it would have to
	// read that from another node. A result of several pieces has no one holder, and is never refused.
	HeaderOnlyLocal = "X-Covey-Only-Local"
	// HeaderInputName is the [Submission.Name] of an asynchronous call, escaped as in a URL's query.
	HeaderInputName = "X-Covey-Input-Name"
	// HeaderOutput names the object in which an asynchronous call stores its response, as BUCKET:KEY with
	// the key escaped as in a URL's query. See [Submission.Output].
	HeaderOutput = "X-Covey-Output"
	// HeaderIdempotencyKey deduplicates asynchronous calls for ten minutes.
	HeaderIdempotencyKey = "Idempotency-Key"
	// HeaderExecution names the execution that a call of a durable function starts. The response has it too.
	HeaderExecution = "X-Covey-Execution"
	// HeaderAttributePrefix starts the name of a header that becomes an attribute
	// of the call: "X-Covey-Attribute-Width: 200" is the attribute "width".
	HeaderAttributePrefix = "X-Covey-Attribute-"
	// HeaderMoreAttributes has more attributes of a call, encoded as a URL's query: "user_id=7&app.plan=pro".
	// It is for names that proxies do not pass on in a header's name.
	HeaderMoreAttributes = "X-Covey-More-Attributes"
	// HeaderIndex is the control log index that a management response reflects.
	HeaderIndex = "X-Covey-Index"
)

// ResendUnknown is the value of [HeaderResend].
const ResendUnknown = "unknown"

// maxRequestID limits the length of a caller's request ID.
const maxRequestID = 64

// ValidRequestID reports whether id consists of 1 to 64 letters, digits, dots,
// underscores and hyphens. ULIDs and UUIDs qualify.
func ValidRequestID(id string) bool {
	fitsInPath := id != "" && id != "." && id != ".."
	if !fitsInPath || len(id) > maxRequestID {
		return false
	}
	for i := range len(id) {
		c := id[i]
		switch {
		case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c == '-', c == '_', c == '.':
		default:
			return false
		}
	}
	return true
}
