package wire

import (
	"fmt"
	"strings"
	"time"
)

// Execution is one run of a durable function.
type Execution struct {
	App      string    `json:"app"`
	Function string    `json:"function"`
	Version  uint64    `json:"version"`
	Name     string    `json:"name"`
	ARN      string    `json:"arn"`
	Status   string    `json:"status" enum:"running,pausing,paused,succeeded,failed,timed_out,stopped"`
	Started  time.Time `json:"started"`
	// Group is that of the execution's calls: the one that it was started with, or else its own.
	Group string `json:"group,omitempty"`
	// Ended is missing while the execution is open.
	Ended time.Time `json:"ended,omitzero"`
	// Deadline is when an open execution times out. It is missing while a pause postpones that.
	Deadline time.Time `json:"deadline,omitzero"`
	// Failures counts the invocations of an open execution that have failed in a row.
	Failures uint32 `json:"failures,omitempty"`
	// Reason is the first line of the last error of one that has failed, or is failing. Only lists have it.
	Reason string `json:"reason,omitempty"`
	// Invocation is the request ID of the invocation that is running, if any.
	Invocation string `json:"invocation,omitempty"`
}

// ExecutionQuery selects the executions of an app. A zero field selects all.
type ExecutionQuery struct {
	Function, Status string
	Version          uint64
	Open             bool
	// Group selects those of a group, except for the ones that another execution has started.
	Group string
	// Prefix selects a function's executions by the beginning of their names, and orders them by name.
	Prefix string
	// Marker is the previous page's Next. Limit is 100 by default.
	Marker string
	Limit  int
}

// Executions is a page of executions, newest first.
type Executions struct {
	Items []Execution `json:"items"`
	// Next is the marker of the next page, if there is one. Even an empty page may have one.
	Next string `json:"next,omitempty"`
	// Callers names a few versions whose open executions may call the function. Only the first page of
	// a function's open executions has it.
	Callers string `json:"callers,omitempty"`
}

// OpenNames names a page of open executions within a sentence. It returns "" if there are none.
func (e *Executions) OpenNames() string {
	var names []string
	for _, x := range e.Items[:min(len(e.Items), 5)] {
		names = append(names, x.Function+"/"+x.Name)
	}
	switch text, more := strings.Join(names, ", "), len(e.Items)-len(names); {
	case e.Next != "":
		return fmt.Sprintf("the open executions %s and over %d more", text, more)
	case more > 0:
		return fmt.Sprintf("the open executions %s and %d more", text, more)
	case len(names) > 1:
		return "the open executions " + text
	case len(names) == 1:
		return "the open execution " + text
	}
	return ""
}

// ExecutionDetail is an execution with a page of its timeline.
type ExecutionDetail struct {
	Execution
	ExecutionData
	// Redacted means that inputs, results and callback IDs are missing, because the token lacks the invoke scope.
	Redacted bool `json:"redacted,omitempty"`
	// Waiting lists what an open execution waits for, up to 20 of each type.
	Waiting []TimelineEntry `json:"waiting,omitempty"`
	// Timeline is in the order of time, except that a context's operations follow it directly.
	Timeline []TimelineEntry `json:"timeline"`
	// Earlier is the marker of the page with the preceding events, if there are any.
	Earlier string `json:"earlier,omitempty"`
}

// ExecutionData holds payloads as text. Those of an execution are cut at 256 KiB, and those of an operation at 2 KiB.
type ExecutionData struct {
	Input  string `json:"input,omitempty"`
	Result string `json:"result,omitempty"`
	// Error has the type and the message, followed by the lines of the stack.
	Error string `json:"error,omitempty"`
	// Truncated means that one of the texts was cut, and ends in an ellipsis.
	Truncated bool `json:"truncated,omitempty"`
}

// TimelineEntry is an operation, one attempt of a step, a failed invocation, a pause or a resumption.
type TimelineEntry struct {
	Type string `json:"type" enum:"step,wait,callback,chained_invoke,context,invocation,execution"`
	// Name is the request ID if this is an invocation.
	Name string `json:"name,omitempty"`
	// Depth counts the contexts on this page that enclose it.
	Depth int `json:"depth,omitempty"`
	// Status is the last one on this page. A pending step waits for its next attempt.
	Status  string    `json:"status" enum:"started,pending,succeeded,failed,cancelled,timed_out,stopped,paused,resumed,interrupted"`
	Attempt uint32    `json:"attempt,omitempty"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`
	// Until is the end of a wait, a step's next attempt, or the time at which a callback times out.
	Until time.Time `json:"until,omitzero"`
	// Callback is the ID with which to answer a callback.
	Callback string `json:"callback,omitempty"`
	// Note names the target of a chained call, or explains a pause, a resumption or an interruption.
	Note string `json:"note,omitempty"`
	ExecutionData
}

// Label describes the entry, as in "step charge, attempt 2".
func (e TimelineEntry) Label() string {
	label := strings.TrimSpace(strings.TrimPrefix(e.Type, "chained_") + " " + e.Name)
	if e.Attempt > 1 {
		label += fmt.Sprint(", attempt ", e.Attempt)
	}
	return label
}

// ExecutionChange is a request to stop, pause or resume an execution.
type ExecutionChange struct {
	// Reason is kept in the history.
	Reason string `json:"reason,omitempty"`
	// Version is the number or alias on which to resume. By default an open execution keeps its version,
	// and a failed one gets that which its call would get now.
	Version string `json:"version,omitempty"`
	// PauseTimeout makes a pause postpone the execution's deadline.
	PauseTimeout bool `json:"pause_timeout,omitempty"`
}

// CallbackAnswer answers a callback. It has at most one of a result, an error and a heartbeat.
type CallbackAnswer struct {
	ID     string `json:"id"`
	Result string `json:"result,omitempty"`
	// Error makes the callback fail with this message.
	Error string `json:"error,omitempty"`
	// Heartbeat only restarts the callback's heartbeat timeout.
	Heartbeat bool `json:"heartbeat,omitempty"`
}
