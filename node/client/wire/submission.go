package wire

import "time"

// The limits of [Submissions]. A call with a larger payload takes a request of its own.
const (
	MaxSubmissions    = 256
	MaxSubmittedBody  = 32 << 10
	MaxSubmittedBytes = 256 << 10
)

// PackedType is the media type of [Submissions] whose payloads need no encoding. The JSON is then one line, in which each
// call has a Size instead of a Body. The payloads follow the line break, in their order and with nothing between them.
const PackedType = "application/vnd.covey.submissions"

// Submissions are asynchronous calls of one function, which are stored together.
type Submissions struct {
	// Key deduplicates the request for ten minutes. The IDs of the calls do not, so a call may be repeated under its ID.
	Key string `json:"key"`
	// Qualifier is a version number, an alias or "$LATEST"; empty means "live".
	Qualifier string `json:"qualifier,omitempty"`
	// Attributes is metadata for all calls.
	Attributes map[string]string `json:"attributes,omitempty"`
	// Watched makes the retries quick, as the header X-Covey-Watched does.
	Watched bool `json:"watched,omitempty"`
	// Calls has 1 to 256 calls, whose payloads have at most 256 KiB together.
	Calls []Submission `json:"calls"`
}

// Submission is one of [Submissions].
type Submission struct {
	// ID is the call's request ID.
	ID string `json:"id"`
	// ContentType is that of the payload. The default is "application/json", but a packed request has none.
	ContentType string `json:"content_type,omitempty"`
	// Body is the payload, of at most 32 KiB.
	Body []byte `json:"body,omitempty"`
	// Size replaces Body in a request of the type application/vnd.covey.submissions. Its JSON is one line, and the payloads
	// follow the line break unencoded, in their order.
	Size int `json:"size,omitempty"`
	// Attributes is metadata for this call. It overrides that of all calls.
	Attributes map[string]string `json:"attributes,omitempty"`
	// Name is the name of the payload, such as a file's, which the function gets. It has up to 1,024 bytes of UTF-8.
	Name string `json:"name,omitempty"`
	// Input replaces Body with the data of an object, which the caller must be allowed to read.
	Input *ObjectRef `json:"input,omitempty"`
	// Output is where a successful call stores its response, unless the function names that itself. The caller must be allowed to write there.
	Output *ObjectRef `json:"output,omitempty"`
	// RoutingKey is what the header X-Covey-Key is for a single call.
	RoutingKey string `json:"routing_key,omitempty"`
	CallOptions
}

// ObjectRef names an object in a bucket of the function's app.
type ObjectRef struct {
	Bucket string `json:"bucket"`
	Key    string `json:"key"`
	// ETag, if an input has one, fails the call unless the object still has it.
	ETag string `json:"etag,omitempty"`
}

// Submitted confirms that all [Submissions] are durable, except for those that it lists.
type Submitted struct {
	// Refused has the calls that are at fault themselves, such as one whose payload does not match the function's schema.
	Refused []RefusedSubmission `json:"refused,omitempty"`
	// Duplicates has the calls that will not run, because an earlier one has their idempotency key or unique key.
	Duplicates []DuplicateSubmission `json:"duplicates,omitempty"`
	// Executions names the execution that each call of a durable function has started, by the call's ID. Such a call has no status of its own.
	Executions map[string]string `json:"executions,omitempty"`
}

// DuplicateSubmission is a call that an earlier one stands for.
type DuplicateSubmission struct {
	ID string `json:"id"`
	// Original is the ID of the earlier call.
	Original string `json:"original"`
}

// RefusedSubmission is a call that will not run.
type RefusedSubmission struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
	// Code is that of the error which the call would have got in a request of its own.
	Code Code `json:"code,omitempty"`
}

// InvocationRelease names finished calls whose outcomes the caller has saved. Their results and
// dead letters are deleted. Unknown and unfinished calls are ignored.
type InvocationRelease struct {
	// IDs names 1 to 256 calls.
	IDs []string `json:"ids"`
}

// CallBacklog describes all asynchronous calls of a function, so that a caller can send as many as the cluster takes.
type CallBacklog struct {
	// Running counts the calls that nodes have taken, Waiting those that are ready for a node, and Delayed those that wait for a retry.
	Running int `json:"running"`
	Waiting int `json:"waiting"`
	Delayed int `json:"delayed"`
	// UsedBytes is about how much the app stores, and QuotaBytes how much it may.
	UsedBytes  int64 `json:"used_bytes"`
	QuotaBytes int64 `json:"quota_bytes"`
}

// MapReport is what a map knows of its run. It counts inputs, while the counts of the map's group count calls:
// an input may share a call, need several, or fail without one.
type MapReport struct {
	Function string `json:"function"`
	// Status is "running" until the map has an outcome for each input, or has been stopped.
	Status string `json:"status" enum:"running,finished,stopped"`
	// Total is the number of inputs, or 0 while the map does not know it.
	Total     int `json:"total"`
	Succeeded int `json:"succeeded"`
	Failed    int `json:"failed"`
	// LastFailure names the input that has failed last, and its error.
	LastFailure string `json:"last_failure,omitempty"`
	// Failures names the failed inputs. A list of several groups leaves it out.
	Failures *MapFailures `json:"failures,omitempty"`
	// Updated is when the cluster got the report. A running map reports at least once a minute.
	Updated time.Time `json:"updated,omitzero"`
}

// MapFailures groups a map's failed inputs by cause. Its JSON has at most 64 KiB.
type MapFailures struct {
	// Causes has the first 20 that the run has met, in that order.
	Causes []MapCause `json:"causes"`
}

// MapCause counts the failed inputs whose errors begin with the same line, apart from the words with digits.
type MapCause struct {
	Cause string `json:"cause"`
	Count int    `json:"count"`
	// Inputs has the first of them, up to 50.
	Inputs []FailedInput `json:"inputs"`
}

// FailedInput is an input of a map that has no attempt left.
type FailedInput struct {
	// Name is that of its file or object, or says which line it is.
	Name string `json:"name"`
	// Call is the ID of its call in the logs. It is empty if the input has failed without a call.
	Call string `json:"call,omitempty"`
	// Error is the beginning of its first line.
	Error string `json:"error"`
}

// MaxMapFailures limits the JSON of [MapFailures], in bytes.
const MaxMapFailures = 64 << 10

// The values of [MapReport.Status].
const (
	MapRunning  = "running"
	MapFinished = "finished"
	MapStopped  = "stopped"
)
