package ledger

import (
	"strconv"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// File is the name of the ledger in an instance's private directory, which is
	// the instance's HOME.
	File = "ledger"
	// ReleaseFile unblocks OpHold calls when the test creates it in the same directory.
	ReleaseFile = "release"
	// LinePrefix starts a line of the function's log that holds an Execution.
	LinePrefix = "ledger "
	// StartVariable names the variable that holds how long the start of an instance waits, such as "2s".
	StartVariable = "LEDGER_START"
	// TasksVariable names the variable that lists the tasks of the program taskworker, as a JSON list of frame.Task.
	TasksVariable = "LEDGER_TASKS"
)

// The operations of the function.
const (
	// OpNote waits for HoldMS and returns the Execution.
	OpNote = "note"
	// OpStay is like OpNote but ignores cancellation.
	OpStay = "stay"
	// OpHold waits for ReleaseFile and returns the Execution.
	OpHold = "hold"
	// OpOrphan starts a process that tries to outlive the instance, with Marker in its
	// command line, and returns once it is running.
	OpOrphan = "orphan"
	// OpSpy searches everything that the instance can read for Secrets and returns a
	// Report.
	OpSpy = "spy"
	// OpFail reports Marker as its progress, and returns an error that is final if Final is set.
	OpFail = "fail"
	// OpObey sends a Sign to Address, does what the Script in the answer says, and sends another.
	OpObey = "obey"
	// OpAwait waits for HoldMS, submits OpNote to the task Then, and waits for that call. Only taskworker has it.
	OpAwait = "await"
)

// Order is the input of the function.
type Order struct {
	Op      string `json:"op"`
	HoldMS  int64  `json:"hold_ms,omitempty"`
	Marker  string `json:"marker,omitempty"`
	Final   bool   `json:"final,omitempty"`
	Address string `json:"address,omitempty"`
	// Then names a function to invoke with OpNote after the operation, and ThenHoldMS is that call's HoldMS.
	Then       string `json:"then,omitempty"`
	ThenHoldMS int64  `json:"then_hold_ms,omitempty"`
	// Paths are files to read, directories to list and sockets to connect to.
	Paths []string `json:"paths,omitempty"`
	// Secrets are strings that must not be found.
	Secrets []string `json:"secrets,omitempty"`
}

// Execution is one execution of the function, identified by Instance and Number.
type Execution struct {
	// Instance is a random name that the process gives itself; Number counts its
	// executions from 1.
	Instance  string    `json:"instance"`
	Number    int64     `json:"number"`
	Pid       int       `json:"pid"`
	Node      string    `json:"node"`
	Function  string    `json:"function"`
	RequestID string    `json:"request_id"`
	Attempt   int       `json:"attempt"`
	Began     time.Time `json:"began"`
	// After is nil unless the call has followed a group.
	After *frame.After `json:"after,omitempty"`
}

// Name returns a unique name for the execution.
func (e Execution) Name() string { return e.Instance + "/" + strconv.FormatInt(e.Number, 10) }

// Report is the result of OpSpy.
type Report struct {
	Execution Execution `json:"execution"`
	// Reached lists the requested paths that were accessible.
	Reached []string `json:"reached,omitempty"`
	// Listed holds the entries of the accessible directories.
	Listed map[string][]string `json:"listed,omitempty"`
	// Found says where secrets were found.
	Found []string `json:"found,omitempty"`
	// Files and Processes count the items searched, to prove that the search ran.
	Files     int `json:"files"`
	Processes int `json:"processes"`
	UID       int `json:"uid"`
	// Home is the private directory.
	Home string `json:"home"`
}

// Sign is a sign of life in OpObey. The handler acknowledges the answer, which proves that it was still
// running when the test read the sign. It then waits until the test has recorded that.
type Sign struct {
	Execution
	// Script is nil in the first sign. In the second, it is what the handler has done.
	Script *Script
}

// Script tells a handler what to do.
type Script struct {
	// Run is the response, or the message of the error.
	Run int
	// The handler waits for Hold or its cancellation, and then for Linger.
	Hold, Linger time.Duration
	Fail, Final  bool
}
