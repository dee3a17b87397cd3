package wire

import "time"

// TopQuery requests a stream of activity reports.
type TopQuery struct {
	// Interval is the time between two reports; 0 means one second.
	Interval time.Duration
	// Count is the number of reports; 0 streams until the caller disconnects.
	Count int
}

// Top reports the cluster's activity during one interval and its load at the end.
type Top struct {
	Time time.Time `json:"time"`
	// WindowMS is the measured length of the interval.
	WindowMS  int64  `json:"window_ms"`
	ClusterID string `json:"cluster_id"`
	// Leader is a name; empty when there is none.
	Leader string `json:"leader,omitempty"`
	// Alive counts the nodes that gossip considers alive.
	Alive          int     `json:"alive"`
	CallsPerSecond float64 `json:"calls_per_second"`
	InFlight       int     `json:"in_flight"`
	Queued         int     `json:"queued"`
	// Nodes is sorted by name, and Functions by app, name and version. Versions without
	// calls or instances are omitted.
	Nodes     []TopNode     `json:"nodes"`
	Functions []TopFunction `json:"functions"`
	// Missing lists the nodes that did not respond. All totals exclude them.
	Missing []string `json:"missing,omitempty"`
}

// TopNode reports one node's activity.
type TopNode struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Role     string `json:"role"`
	Leader   bool   `json:"leader"`
	Alive    bool   `json:"alive"`
	Draining bool   `json:"draining"`
	// Error is set if the node did not respond, in which case the numbers are zero.
	Error string `json:"error,omitempty"`
	// CPUPercent is the utilization of all the machine's CPUs by all processes, or nil
	// if unknown.
	CPUPercent       *float64 `json:"cpu_percent,omitempty"`
	MemoryUsedBytes  int64    `json:"memory_used_bytes"`
	MemoryLimitBytes int64    `json:"memory_limit_bytes"`
	// Idle, Busy and Starting count instances.
	Idle     int `json:"idle"`
	Busy     int `json:"busy"`
	Starting int `json:"starting"`
	InFlight int `json:"in_flight"`
	Queued   int `json:"queued"`
	// CallsPerSecond counts calls that ran on the node, regardless of their entry node.
	CallsPerSecond float64 `json:"calls_per_second"`
}

// TopFunction reports one version's activity. Calls are counted when they finish.
type TopFunction struct {
	App      string `json:"app"`
	Function string `json:"function"`
	Version  uint64 `json:"version"`
	// Aliases lists the aliases that point to the version, including weighted ones.
	Aliases []string `json:"aliases,omitempty"`

	Calls     uint64 `json:"calls"`
	Errors    uint64 `json:"errors"`
	Cold      uint64 `json:"cold"`
	Forwarded uint64 `json:"forwarded"`
	// Resent counts attempts beyond the first of each call.
	Resent          uint64  `json:"resent"`
	CallsPerSecond  float64 `json:"calls_per_second"`
	ErrorsPerSecond float64 `json:"errors_per_second"`

	InFlight int `json:"in_flight"`
	Queued   int `json:"queued"`
	// Instances counts ready instances, Nodes the nodes that host them, and Starting
	// the instances that are not yet ready.
	Instances int `json:"instances"`
	Starting  int `json:"starting"`
	Nodes     int `json:"nodes"`

	// ColdRatio is Cold ÷ Calls; it and the response times are nil without calls.
	// P50MS and P99MS are off by at most a sixteenth.
	ColdRatio *float64 `json:"cold_ratio,omitempty"`
	P50MS     *float64 `json:"p50_ms,omitempty"`
	P99MS     *float64 `json:"p99_ms,omitempty"`
}
