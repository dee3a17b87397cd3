package wire

import (
	"errors"
	"fmt"
	"time"
)

// MaxScheduleText limits a schedule's key, its expression and its time zone, in bytes.
const MaxScheduleText = 256

// ScheduleSpec describes a schedule that a program makes. It submits a call of a function or a task at each of its times.
type ScheduleSpec struct {
	// Key tells it from the function's other schedules, in up to 256 bytes.
	Key string `json:"key"`
	// Cron says when to run, as for a trigger: a cron expression, rate(5 minutes) or at(2030-12-24T18:00:00).
	Cron string `json:"cron"`
	// Zone is a time zone such as Europe/Berlin. The default is UTC.
	Zone string `json:"zone,omitempty"`
	// Qualifier is a version number, an alias or "$LATEST"; empty means "live".
	Qualifier string `json:"qualifier,omitempty"`
	// ContentType is that of the payload. The default is "application/json".
	ContentType string `json:"content_type,omitempty"`
	// Body is the payload of each call, of at most 32 KiB.
	Body []byte `json:"body,omitempty"`
	// Attributes is metadata for each call.
	Attributes map[string]string `json:"attributes,omitempty"`
	// Group, Priority, OrderKey and Unique are the options of each call. With Unique, a run is skipped while the one before has not ended.
	Group    string `json:"group,omitempty"`
	Priority string `json:"priority,omitempty" enum:"high,normal,low"`
	OrderKey string `json:"order_key,omitempty"`
	Unique   string `json:"unique,omitempty"`
	// DryRun only checks the schedule, and stores nothing.
	DryRun bool `json:"dry_run,omitempty"`
}

// Validate returns why a cluster would refuse the schedule, or nil. It does not parse the expression.
func (s *ScheduleSpec) Validate() error {
	if s.Cron == "" {
		return errors.New("a schedule needs a cron expression")
	}
	if len(s.Body) > MaxSubmittedBody {
		return fmt.Errorf("the payload has %d bytes, and that of a schedule may have %d", len(s.Body), MaxSubmittedBody)
	}
	options := CallOptions{Group: s.Group, Priority: s.Priority, OrderKey: s.OrderKey, Unique: s.Unique}
	return errors.Join(CheckScheduleKey(s.Key), checkText("the expression", s.Cron, MaxScheduleText), checkText("the time zone", s.Zone, MaxScheduleText), options.Validate())
}

// CheckScheduleKey returns an error unless a schedule can have the key.
func CheckScheduleKey(key string) error {
	if key == "" {
		return errors.New("a schedule needs a key")
	}
	return checkText("the schedule's key", key, MaxScheduleText)
}

// Schedule is a stored [ScheduleSpec].
type Schedule struct {
	Function string `json:"function"`
	ScheduleSpec
	// Next is the time of the next run. If it has passed, that run waits for the cluster, or for room in the app's storage.
	Next time.Time `json:"next"`
	// Last is the time of the last run, and Problem says why that run has submitted no call.
	Last    time.Time `json:"last,omitzero"`
	Problem string    `json:"problem,omitempty"`
}

// Schedules is a page of schedules, in the order of their functions and keys.
type Schedules struct {
	List[Schedule]
	// Next is the marker of the next page.
	Next string `json:"next,omitempty"`
	// Total counts the schedules of the whole app. The list of one function omits it.
	Total uint64 `json:"total,omitempty"`
}
