package frame

// ErrorUnknownTask is the type of the failure for a call that names none of its instance's tasks.
const ErrorUnknownTask = "UnknownTask"

// Task is what a function's code declares about one of its tasks. A zero value leaves a setting to covey.yaml, or to its default.
type Task struct {
	Name      string `json:"name"`
	TimeoutMS uint64 `json:"timeout_ms,omitempty"`
	// Attempts includes the first one.
	Attempts     uint32 `json:"attempts,omitempty"`
	MinBackoffMS uint64 `json:"min_backoff_ms,omitempty"`
	MaxBackoffMS uint64 `json:"max_backoff_ms,omitempty"`
	MaxAgeMS     uint64 `json:"max_age_ms,omitempty"`
	// Rate is in calls per second.
	Rate           float64 `json:"rate,omitempty"`
	MaxConcurrency uint32  `json:"max_concurrency,omitempty"`
	// These two limit each group of the task's calls.
	GroupRate           float64 `json:"group_rate,omitempty"`
	GroupMaxConcurrency uint32  `json:"group_max_concurrency,omitempty"`
	// Priority is "high", "normal" or "low".
	Priority string `json:"priority,omitempty"`
	// Job gives each call an instance of its own.
	Job bool `json:"job,omitempty"`
	// Schedule is a schedule trigger's expression, in the time zone Zone. Such a call's payload is JSON's null.
	Schedule string `json:"schedule,omitempty"`
	Zone     string `json:"zone,omitempty"`
}
