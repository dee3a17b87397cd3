package wire

import (
	"slices"
	"time"
)

// HistoryQuery selects part of the last day.
type HistoryQuery struct {
	// App and Function restrict the report; empty means all.
	App, Function string
	// Since is rounded down to a minute. Zero means an hour ago.
	Since time.Time
	// Step is the length of a row, in whole minutes. Zero gives one row per version.
	Step time.Duration
	// Total merges all versions, in rows without a name.
	Total bool
}

// History reports the calls of all nodes.
type History struct {
	// Rows is ordered by time, and omits steps without calls.
	Rows []HistoryRow `json:"rows"`
	// Groups has the failed and the slow calls, the most frequent first.
	Groups []CallGroup `json:"groups"`
	// Loads has the instances of the selected functions on each node. It is set only with both a step and total.
	// It is ordered by time and node, and omits the steps in which a node had nothing to report.
	Loads []HistoryLoad `json:"loads,omitempty"`
	// Truncated means that there were more than 5,000 rows, so some are missing or incomplete.
	Truncated bool `json:"truncated,omitempty"`
	// Missing names the nodes that did not respond. The calls that entered there are not counted.
	Missing []string `json:"missing,omitempty"`
}

// HistoryLoad is the most that a node has had in one step. Nodes look every five seconds.
type HistoryLoad struct {
	// Node is its name.
	Node        string    `json:"node"`
	Start       time.Time `json:"start"`
	Instances   int       `json:"instances"`
	MemoryBytes int64     `json:"memory_bytes"`
	// CPUPercent is the use of all the machine's CPUs, in the step's busiest minute. It is set only in a report on all apps.
	CPUPercent float64 `json:"cpu_percent,omitempty"`
}

// HistoryRow is a version's traffic in one step. Percentiles are estimates.
type HistoryRow struct {
	App      string    `json:"app"`
	Function string    `json:"function"`
	Version  uint64    `json:"version"`
	Start    time.Time `json:"start"`
	Calls    uint64    `json:"calls"`
	Errors   uint64    `json:"errors"`
	Cold     uint64    `json:"cold"`
	P50      Duration  `json:"p50_ms"`
	P99      Duration  `json:"p99_ms"`
}

// Severity rates the failures. It is [Critical] if at least five of the calls, and one in ten,
// failed. Fewer failures are a [Warning] if they are most of the calls. Otherwise it is empty.
func (r HistoryRow) Severity() string {
	switch {
	case r.Errors >= 5 && 10*r.Errors >= r.Calls:
		return Critical
	case r.Broken():
		return Warning
	}
	return ""
}

// Broken reports whether most of the calls have failed. No remedy leads to such a version.
func (r HistoryRow) Broken() bool { return 2*r.Errors > r.Calls }

// The outcomes of the calls that Covey has refused before their handler could run.
const (
	// OutcomeRefused means that a limit was reached, or that the nodes had no room.
	OutcomeRefused = "refused"
	// OutcomeNoNode means that all nodes that may run the function were drained or down.
	OutcomeNoNode = "no_node"
)

// Without returns a version's row, less its failures with the given outcomes. h must have one row per version.
func (h *History) Without(row HistoryRow, outcomes ...string) HistoryRow {
	for _, g := range h.Groups {
		sameVersion := g.App == row.App && g.Function == row.Function && g.Version == row.Version
		if sameVersion && slices.Contains(outcomes, g.Outcome) {
			n := min(g.Calls, row.Errors, row.Calls)
			row.Calls -= n
			row.Errors -= n
		}
	}
	return row
}

// Ran returns the traffic of a version, less the calls that Covey has refused. h must have one row per version.
func (h *History) Ran(app, function string, version uint64) HistoryRow {
	for _, row := range h.Rows {
		if row.App == app && row.Function == function && row.Version == version {
			return h.Without(row, OutcomeRefused, OutcomeNoNode)
		}
	}
	return HistoryRow{}
}

// CallGroup counts a version's calls that failed alike, or that took at least a second.
type CallGroup struct {
	App      string `json:"app"`
	Function string `json:"function"`
	// Task is the one that was called, if the function has tasks.
	Task    string `json:"task,omitempty"`
	Version uint64 `json:"version"`
	Failed  bool   `json:"failed"`
	Calls   uint64 `json:"calls"`
	// The rest describes the latest of the calls.
	Last      time.Time `json:"last"`
	RequestID string    `json:"request_id"`
	Outcome   string    `json:"outcome,omitempty"`
	Error     string    `json:"error,omitempty"`
	Took      Duration  `json:"took_ms"`
}

// ConsoleLink signs one browser in to the console.
type ConsoleLink struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires"`
}

// RequestQuery selects recent calls. An empty field matches all.
type RequestQuery struct {
	App, Function string
	// Status is a code such as 404, or a class such as 5xx. Path is a prefix. Either selects only HTTP requests.
	Status, Path string
	Since        time.Time
	Limit        int
	// Marker is the Next of an earlier list.
	Marker string `json:",omitempty"`
}

// Requests lists calls, the newest first.
type Requests struct {
	Items []Request `json:"items"`
	// Next is the marker of the next page, if there is one.
	Next string `json:"next,omitempty"`
	// Missing names the nodes that did not respond. The requests that entered there are not listed.
	Missing []string `json:"missing,omitempty"`
}

// Request is a recent call. Only an HTTP request has a method, a path and a status.
type Request struct {
	RequestID string    `json:"request_id"`
	App       string    `json:"app"`
	Function  string    `json:"function"`
	Version   uint64    `json:"version"`
	Start     time.Time `json:"start"`
	Outcome   string    `json:"outcome"`
	Method    string    `json:"method"`
	// Path is what the function saw, without the query.
	Path   string `json:"path"`
	Status int    `json:"status"`
	// Took is the time until the response began.
	Took Duration `json:"took_ms"`
}
