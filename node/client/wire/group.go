package wire

import "time"

// Selector selects the asynchronous calls of an app that match all of its fields.
type Selector struct {
	Function string `json:"function,omitempty"`
	// Group also makes the work proportional to that group, and not to its queues.
	Group string `json:"group,omitempty"`
	// Status may also name a part of the waiting calls: those that are ready to run, delayed by their sender, or retrying.
	Status string `json:"status,omitempty" enum:"waiting,running,succeeded,failed,cancelled,ready,delayed,retrying"`
	// ErrorType is the type of the error with which the handler has failed last, such as ValueError.
	ErrorType string `json:"error_type,omitempty"`
	// Cause is that of the last failure, as a [Survey] names it.
	Cause string `json:"cause,omitempty"`
	// ID selects one call.
	ID string `json:"id,omitempty"`
	// Since and Until bound the time at which a call was accepted. Until is exclusive.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// FailedBefore spares the calls that have failed at or after this time. Only a redrive takes it.
	FailedBefore time.Time `json:"failed_before,omitzero"`
}

// Affected is the number of calls that a request has cancelled, redriven or deleted.
type Affected struct {
	Affected int `json:"affected"`
}

// Group counts the asynchronous calls and the queues' messages that name one group of an app. The counts
// of those that have ended last until a day after the group's last one. An unknown group has only zeros.
type Group struct {
	Group string `json:"group"`
	// Waiting includes those that wait for a delay or a retry.
	Waiting   uint64 `json:"waiting"`
	Running   uint64 `json:"running"`
	Succeeded uint64 `json:"succeeded"`
	// Failed includes the dead letters. A redrive moves one back to Waiting.
	Failed uint64 `json:"failed"`
	// Cancelled includes those that were replaced or purged.
	Cancelled uint64 `json:"cancelled"`
	// Total is the sum of the other five.
	Total uint64 `json:"total"`
	// Map is set if the group is a map's. It also counts the inputs that have no call yet.
	Map *MapReport `json:"map,omitempty"`
}

// mapSilence is how long after its last report a running map counts as gone.
const mapSilence = 2 * time.Minute

// Done reports whether none of the group's calls waits or runs, and no map is about to make more.
func (g *Group) Done() bool {
	mapping := g.Map != nil && g.Map.Status == MapRunning && time.Since(g.Map.Updated) < mapSilence
	return g.Waiting+g.Running == 0 && !mapping
}
