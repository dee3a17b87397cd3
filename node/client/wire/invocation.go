package wire

import (
	"encoding/json"
	"time"
)

// Accepted confirms that an asynchronous call is durable on a majority of voters and
// will run.
type Accepted struct {
	// ID identifies the call. A deduplicated call gets the ID of the original.
	ID string `json:"id"`
	// Execution names the execution that a call of a durable function has started. Such a call has no status of its own.
	Execution string `json:"execution,omitempty"`
	// Duplicate means that an earlier call has the same idempotency key or unique key, so this one will not run.
	// Status is then the state of that call, unless the node could not read it.
	Duplicate bool   `json:"duplicate,omitempty"`
	Status    string `json:"status,omitempty" enum:"waiting,running,succeeded,failed,cancelled"`
}

// The states of an asynchronous call.
const (
	InvocationWaiting   = "waiting"
	InvocationRunning   = "running"
	InvocationSucceeded = "succeeded"
	InvocationFailed    = "failed"
	InvocationCancelled = "cancelled"
)

// The reasons for which a waiting call is not due yet.
const (
	WaitDelayed  = "delayed"
	WaitRetrying = "retrying"
)

// Invocation is the status of an asynchronous call. It is retained for the function's
// result retention after the call finishes, by default a day.
type Invocation struct {
	ID       string `json:"id"`
	App      string `json:"app"`
	Function string `json:"function"`
	// Version is the version of the last attempt, or 0 before the first.
	Version  uint64 `json:"version,omitempty"`
	Status   string `json:"status" enum:"waiting,running,succeeded,failed,cancelled"`
	Attempts uint32 `json:"attempts"`
	// WaitReason says why a waiting call is not due yet: its sender has delayed it, or its last attempt has failed.
	WaitReason string `json:"wait_reason,omitempty" enum:"delayed,retrying"`
	// After is the group for whose end a delayed call waits. Next is unknown then.
	After string `json:"after,omitempty"`
	// Cancelling means that the call has been cancelled, and ends as "cancelled" once its handler has stopped.
	Cancelling bool `json:"cancelling,omitempty"`
	// Group, Priority and OrderKey are the call's options. The priority "normal" is omitted.
	Group    string `json:"group,omitempty"`
	Priority string `json:"priority,omitempty" enum:"high,low"`
	OrderKey string `json:"order_key,omitempty"`
	// Progress is the value that the handler has reported last, in this attempt or an earlier one. Lists omit it.
	Progress json.RawMessage `json:"progress,omitempty"`
	// ReplacedBy is the ID of the call that has taken this one's place. A running call then gets no further attempt.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// LostNodes is how often the call has lost its node and begun again elsewhere. That uses up no attempt.
	LostNodes uint32 `json:"lost_nodes,omitempty"`
	// Reason says why the last attempt failed, or why its response was not kept.
	Reason   string    `json:"reason,omitempty"`
	Accepted time.Time `json:"accepted"`
	// Final means that the call has failed, and should not be made again: its error was final, or it may run only once.
	Final bool `json:"final,omitempty"`
	// Next is when the call's delay ends, or the time of its next retry.
	Next     time.Time `json:"next,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
	// Node and Took are the node and duration of the current or last attempt.
	Node string   `json:"node,omitempty"`
	Took Duration `json:"took_ms,omitempty"`
	// HTTPStatus, ContentType and Bytes describe the result, which is fetched
	// separately.
	HTTPStatus  int    `json:"http_status,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	Bytes       int64  `json:"bytes,omitempty"`
	// Name is the name that the function has given its response, if any.
	Name string `json:"name,omitempty"`
	// StartedExecution means that the function is durable, so the result only names the execution that the call has started.
	StartedExecution bool `json:"started_execution,omitempty"`
	// Dropped means that the function has run, but its response did not fit in the app's storage. Bytes is then its least size.
	Dropped bool `json:"dropped,omitempty"`
	// Output is the object that has the response, if the call has asked for that.
	Output *ObjectRef `json:"output,omitempty"`
	// InputSHA256 is the digest of the payload that the result belongs to, in hex. Compare it if you reuse IDs or keys. Lists omit it.
	InputSHA256 string `json:"input_sha256,omitempty"`
	// Error is the function's own failure.
	Error json.RawMessage `json:"error,omitempty"`
	// Job marks the call of a job. Once that has finished, ExitCode is 0 if it succeeded, or
	// else the code with which its process exited, if it did.
	Job      bool `json:"job,omitempty"`
	ExitCode *int `json:"exit_code,omitempty"`
	// Response is that of a call that has succeeded, if the request has asked for it and it is small.
	Response []byte `json:"response,omitzero"`
}

// InvocationQuery selects asynchronous calls of an app.
type InvocationQuery struct {
	App string
	// Function is empty for all functions.
	Function string
	// Group, Status, ErrorType, Cause, Since and Until are those of a [Selector].
	Group, Status, ErrorType, Cause string
	Since, Until                    time.Time
	Limit                           int
	// Jobs selects only jobs, and Running only running calls.
	Jobs, Running bool
}

// Done reports whether the call has reached a terminal state.
func (i *Invocation) Done() bool {
	return i.Status != InvocationWaiting && i.Status != InvocationRunning
}

// Failures returns how many attempts of an unfinished call have failed.
func (i *Invocation) Failures() uint32 {
	if i.Status == InvocationRunning && i.Attempts > 0 {
		return i.Attempts - 1
	}
	return i.Attempts
}

// Invocations is a list of calls.
type Invocations struct {
	List[Invocation]
	// More is set if the list was truncated.
	More bool `json:"more,omitempty"`
	// Next is the marker of the next page.
	Next string `json:"next,omitempty"`
}

// ResolvedVersion is the version for a series of asynchronous calls.
type ResolvedVersion struct {
	Number uint64 `json:"number"`
	// Cluster is the cluster's ID.
	Cluster string `json:"cluster"`
	// Created tells the version from another cluster's with the same number.
	Created time.Time `json:"created"`
	Durable bool      `json:"durable,omitempty"`
	Job     bool      `json:"job,omitempty"`
	// Program means that a call's result is the files that a program leaves, or else its standard output.
	Program bool `json:"program,omitempty"`
	// MaxPayload is the largest payload in bytes that the version takes, or 0 if only the app's quota limits it.
	MaxPayload int64 `json:"max_payload,omitempty"`
	// WaitsFor is set while no node that the version selects is up, as in "a node with pool=rented",
	// or while none has prepared its code.
	WaitsFor string `json:"waits_for,omitempty"`
}

// MaxLookup is the most IDs that an [InvocationLookup] may have.
const MaxLookup = 256

// InvocationLookup asks for several asynchronous calls at once.
type InvocationLookup struct {
	// IDs names 1 to 256 calls. Those that a trigger has started are not supported.
	IDs []string `json:"ids"`
	// Unfinished also finds the calls that have no result, which takes longer. Those are waiting or
	// running, or they failed because every attempt lost its node.
	Unfinished bool `json:"unfinished,omitempty"`
	// Function asks for that function's [CallBacklog] too. IDs may then be empty.
	Function string `json:"function,omitempty"`
	// Upcoming is how many more calls of Function the caller is about to make. They count as waiting work in the
	// metrics for some seconds, or until the next lookup with the same Run.
	Upcoming int    `json:"upcoming,omitempty"`
	Run      string `json:"run,omitempty"`
}

// FoundInvocations is the response to an [InvocationLookup].
type FoundInvocations struct {
	// Found omits the calls that were not found.
	Found []FoundInvocation `json:"found"`
	// Answered is how many of the first IDs the response covers. If results are large, ask again for the rest.
	Answered int `json:"answered"`
	// Backlog is set if the lookup names a function.
	Backlog *CallBacklog `json:"backlog,omitempty"`
}

// FoundInvocation is the status of a call, with its response if that is small.
type FoundInvocation struct {
	Invocation
	// Response is the response of a call that succeeded. If it is absent although it is not empty, fetch it separately.
	Response []byte `json:"response,omitzero"`
}
