package wire

import "time"

// LogQuery selects lines of functions' logs.
type LogQuery struct {
	App      string
	Function string
	// RequestID selects one invocation's lines; empty means all.
	RequestID string
	// Since and Until exclude older and newer lines. Zero means all retained lines.
	Since, Until time.Time
	// Level is the lowest level to include, and Text what a line must contain, in any case. Both are optional.
	Level, Text string
	// Tail limits the result to the newest lines; 0 means all.
	Tail int
	// Follow streams new lines until the caller disconnects.
	Follow bool
}

// LogLine is one line that a function wrote.
type LogLine struct {
	Time      time.Time `json:"time"`
	App       string    `json:"app"`
	Function  string    `json:"function"`
	Version   uint64    `json:"version"`
	Node      string    `json:"node,omitempty"`
	Instance  string    `json:"instance,omitempty"`
	RequestID string    `json:"request_id,omitempty"`
	// Task is the one that the call has run, if its function has tasks.
	Task string `json:"task,omitempty"`
	// Stream is "stdout", "stderr" or "platform".
	Stream string `json:"stream"`
	Level  string `json:"level,omitempty"`
	Text   string `json:"text"`
}

// UsageQuery selects usage.
type UsageQuery struct {
	// App and Function restrict the rows; empty means all.
	App      string
	Function string
	// Since and Until bound the hours, Until being exclusive; zero means open.
	Since, Until time.Time
}

// UsageRow is one function's usage in one hour.
type UsageRow struct {
	App         string    `json:"app"`
	Function    string    `json:"function"`
	Hour        time.Time `json:"hour"`
	Invocations uint64    `json:"invocations"`
	Errors      uint64    `json:"errors"`
	ColdStarts  uint64    `json:"cold_starts"`
	BilledMS    uint64    `json:"billed_ms"`
	InitMS      uint64    `json:"init_ms"`
	CPUMS       uint64    `json:"cpu_ms"`
	// MemoryMiBMS is the memory limit in MiB times the billed milliseconds.
	MemoryMiBMS uint64 `json:"memory_mib_ms"`
	BytesIn     uint64 `json:"bytes_in"`
	BytesOut    uint64 `json:"bytes_out"`
	// NetworkBytesIn and NetworkBytesOut count the payload of outbound connections.
	NetworkBytesIn  uint64 `json:"network_bytes_in"`
	NetworkBytesOut uint64 `json:"network_bytes_out"`
}

// UsageReport combines committed usage with the uncommitted usage of live nodes.
type UsageReport struct {
	Rows []UsageRow `json:"rows"`
	// Missing lists the nodes that did not respond. Their recent usage is not included.
	Missing []string `json:"missing,omitempty"`
}

// Step is a timed phase of an invocation.
type Step struct {
	Name string   `json:"name"`
	Took Duration `json:"took_ms"`
}

// Usage is the metered usage of one invocation.
type Usage struct {
	Billed      Duration `json:"billed_ms"`
	Init        Duration `json:"init_ms"`
	CPU         Duration `json:"cpu_ms"`
	MemoryLimit int64    `json:"memory_limit_bytes"`
	MemoryPeak  int64    `json:"memory_peak_bytes"`
}

// Record describes the path and outcome of one invocation.
type Record struct {
	RequestID string `json:"request_id"`
	App       string `json:"app"`
	Function  string `json:"function"`
	// Task is the one that was called, if the function has tasks.
	Task    string `json:"task,omitempty"`
	Version uint64 `json:"version"`
	Caller  string `json:"caller,omitempty"`
	// Queue is the source of the triggering event, if any. EarlierAttempts counts that
	// event's previous deliveries.
	Queue           string `json:"queue,omitempty"`
	EarlierAttempts uint32 `json:"earlier_attempts,omitempty"`
	// Method, Path and Status are set for an HTTP request. Path lacks the query.
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
	Status int    `json:"status,omitempty"`
	// Disconnected is set if the caller had stopped waiting when the call ended.
	Disconnected bool `json:"disconnected,omitempty"`
	// Keyed is set if the call had a key. The key is not stored, because it may contain personal data.
	Keyed    bool            `json:"keyed,omitempty"`
	Entry    string          `json:"entry_node"`
	Start    time.Time       `json:"start"`
	Took     Duration        `json:"took_ms"`
	Outcome  string          `json:"outcome"`
	Error    string          `json:"error,omitempty"`
	BytesIn  int64           `json:"bytes_in"`
	BytesOut int64           `json:"bytes_out"`
	Attempts []AttemptRecord `json:"attempts"`
	Usage    Usage           `json:"usage"`
}

// AttemptRecord describes one attempt on one node.
type AttemptRecord struct {
	Node string `json:"node"`
	// Reason is why the node was chosen.
	Reason string   `json:"reason"`
	Cold   bool     `json:"cold"`
	Steps  []Step   `json:"steps"`
	Took   Duration `json:"took_ms"`
	Error  string   `json:"error,omitempty"`
	// Started is set if the function may have started in a failed attempt.
	Started bool `json:"started"`
	// TimedOut is set if the function ran until its time was up.
	TimedOut bool `json:"timed_out,omitempty"`
}

// NodeRestart is the outcome of a function's restart on one node.
type NodeRestart struct {
	// Node is the node's name.
	Node string `json:"node"`
	// Replaced counts the instances whose successors are ready.
	Replaced int `json:"replaced"`
	// Error says why the node's other instances were kept, if any were.
	Error string `json:"error,omitempty"`
}
