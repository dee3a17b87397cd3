package wire

import (
	"strings"
	"time"
)

// SurveyQuery selects what a [Survey] counts and lists.
type SurveyQuery struct {
	// Selector selects the calls to count. Its status only chooses those to list.
	// With an ID, the survey has just that call, if it exists, and no counts.
	Selector Selector `json:"selector,omitzero"`
	// Queue is KIND/NAME, as in a [QueueStatus]. It selects that queue's messages instead of the app's calls.
	Queue string `json:"queue,omitempty"`
	// After is the Next of another page, and Before its Previous.
	After  string `json:"after,omitempty"`
	Before string `json:"before,omitempty"`
	// Limit is the most items to list, up to 1,000. With 0, the survey only counts.
	Limit int `json:"limit,omitempty"`
}

// Survey counts asynchronous calls or a queue's messages, and lists a page of those with one status.
type Survey struct {
	// Counting means that the leader is still reading the calls for the first time. The other fields are then empty; ask again.
	Counting bool `json:"counting,omitempty"`
	// Counts has the numbers of waiting, running, succeeded, failed and cancelled ones. Ended calls count while their results are kept.
	Counts map[string]uint64 `json:"counts"`
	// Waiting divides the waiting ones into those that are ready, delayed and retrying.
	Waiting map[string]uint64 `json:"waiting"`
	// DeadLetters is how many of the failed ones can be redriven.
	DeadLetters uint64 `json:"dead_letters"`
	// Causes has the 20 most frequent causes, if the selector chooses the failed or the retrying ones. It ignores the selector's cause.
	Causes []Cause `json:"causes,omitempty"`
	// OtherCauses is how many have a cause that is not among those.
	OtherCauses uint64 `json:"other_causes,omitempty"`
	// Items is ordered by queue. Within each, unfinished ones are listed oldest first, and the others newest first.
	Items []SurveyItem `json:"items"`
	// Previous and Next lead to the adjacent pages, if there are any.
	Previous string `json:"previous,omitempty"`
	Next     string `json:"next,omitempty"`
}

// Count returns how many a selector's status chooses.
func (s Survey) Count(status string) uint64 { return s.Counts[status] + s.Waiting[status] }

// Cause counts the failures whose errors begin with the same line, apart from the words with digits.
type Cause struct {
	Cause string `json:"cause"`
	Count uint64 `json:"count"`
	// DeadLetters is how many of them can be redriven.
	DeadLetters uint64 `json:"dead_letters"`
}

// SurveyItem is a call or a message.
type SurveyItem struct {
	ID string `json:"id"`
	// Function is empty if no function consumes the queue.
	Function string `json:"function,omitempty"`
	Status   string `json:"status" enum:"waiting,running,succeeded,failed,cancelled"`
	// WaitReason and Cancelling are as in an [Invocation].
	WaitReason string `json:"wait_reason,omitempty" enum:"delayed,retrying"`
	Cancelling bool   `json:"cancelling,omitempty"`
	// Queue, as KIND/NAME, and Seq locate its message, while that exists.
	Queue    string `json:"queue,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`
	Group    string `json:"group,omitempty"`
	Priority string `json:"priority,omitempty" enum:"high,low"`
	Attempts uint32 `json:"attempts"`
	// Input has up to 120 characters of a textual payload, while its message exists. A very large payload has none.
	Input string `json:"input,omitempty"`
	// Reason says why the last attempt failed.
	Reason   string    `json:"reason,omitempty"`
	Accepted time.Time `json:"accepted"`
	// Next is when its delay ends, or the time of its next retry.
	Next time.Time `json:"next,omitzero"`
	// Finished and Took are set once only its result is left.
	Finished time.Time `json:"finished,omitzero"`
	Took     Duration  `json:"took_ms,omitempty"`
}

// GroupQuery selects a page of an app's groups.
type GroupQuery struct {
	// Prefix selects the groups whose names begin with it.
	Prefix string `json:"prefix,omitempty"`
	// Name selects one group instead. Only then does a map's report have its failed inputs.
	Name string `json:"name,omitempty"`
	// Maps selects the groups of maps instead, the latest to report first. They have no further pages.
	Maps bool `json:"maps,omitempty"`
	// After is the Next of another page, and Before its Previous.
	After  string `json:"after,omitempty"`
	Before string `json:"before,omitempty"`
	// Limit is 100 by default, and at most 1,000.
	Limit int `json:"limit,omitempty"`
}

// Groups is a page of groups, in the order of their names.
type Groups struct {
	Items []SurveyedGroup `json:"items"`
	// Previous and Next lead to the adjacent pages, if there are any.
	Previous string `json:"previous,omitempty"`
	Next     string `json:"next,omitempty"`
}

// SurveyedGroup is a group's counts, with the places of its work.
type SurveyedGroup struct {
	Group
	// Queues has those with its unfinished calls and messages, or with its dead letters.
	Queues []GroupQueue `json:"queues,omitempty"`
	// Executions counts those that were started in the group, by function. The other counts leave them out,
	// except while their code waits for its turn or runs.
	Executions []GroupExecutions `json:"executions,omitempty"`
}

// WithExecutions returns the group's counts together with its executions. A stopped one counts as cancelled.
func (g *SurveyedGroup) WithExecutions() Group {
	all := g.Group
	var open, invoking uint64
	for _, q := range g.Queues {
		if strings.HasPrefix(q.Queue, "run/") {
			invoking += q.Unfinished
		}
	}
	for _, x := range g.Executions {
		open += x.Open
		all.Succeeded += x.Succeeded
		all.Failed += x.Failed
		all.Cancelled += x.Stopped
		all.Total += x.Succeeded + x.Failed + x.Stopped
	}
	suspended := open - min(invoking, open) // the others count through their messages
	all.Waiting += suspended
	all.Total += suspended
	return all
}

// GroupQueue is the part of a group that one queue holds.
type GroupQueue struct {
	// Queue is KIND/NAME.
	Queue string `json:"queue"`
	// Holds says what its messages are. Those of executions are their invocations, and the calls that they make.
	Holds       string `json:"holds" enum:"calls,messages,executions"`
	Unfinished  uint64 `json:"unfinished"`
	DeadLetters uint64 `json:"dead_letters"`
}

// What a [GroupQueue] holds.
const (
	HoldsCalls      = "calls"
	HoldsMessages   = "messages"
	HoldsExecutions = "executions"
)

// GroupExecutions counts the executions of one function in a group.
type GroupExecutions struct {
	Function  string `json:"function"`
	Open      uint64 `json:"open"`
	Succeeded uint64 `json:"succeeded"`
	// Failed includes those that have timed out.
	Failed  uint64 `json:"failed"`
	Stopped uint64 `json:"stopped"`
	// More means that only about the first 5,000 have been counted.
	More bool `json:"more,omitempty"`
}

// FailedAttempt is one failed attempt of an asynchronous call or an event.
type FailedAttempt struct {
	// Attempt counts from 1, and begins again after a redrive.
	Attempt uint32    `json:"attempt"`
	Version uint64    `json:"version"`
	Start   time.Time `json:"start"`
	Took    Duration  `json:"took_ms"`
	// Node is the name of the node that delivered it.
	Node string `json:"node"`
	// Error is the beginning of its first line.
	Error string `json:"error"`
}

// Depth describes a queue during one minute. Each figure is the highest of its samples.
type Depth struct {
	Start time.Time `json:"start"`
	// Unfinished counts the messages that are waiting, and also the running ones.
	Unfinished uint64 `json:"waiting"`
	// Oldest is the age of the oldest of those.
	Oldest Duration `json:"oldest_ms"`
}

// Alive reports whether the map is running, and has reported lately. r may be nil.
func (r *MapReport) Alive(now time.Time) bool {
	return r != nil && r.Status == MapRunning && now.Sub(r.Updated) < 2*time.Minute
}
