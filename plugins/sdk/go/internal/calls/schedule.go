// Package calls has the options, the limits and the schedules of submitted calls for the SDK, whose module cannot import package wire.
package calls

import "time"

// Schedule is the JSON of a schedule in a host call. A node refuses one with other [Options] than it lists in wire.ScheduleSpec.
type Schedule struct {
	Key         string            `json:"key"`
	Cron        string            `json:"cron"`
	Zone        string            `json:"zone,omitempty"`
	ContentType string            `json:"content_type,omitempty"`
	Body        []byte            `json:"body,omitempty"`
	Attributes  map[string]string `json:"attributes,omitempty"`
	Options
	// Only a reply has these.
	Next    time.Time `json:"next,omitzero"`
	Last    time.Time `json:"last,omitzero"`
	Problem string    `json:"problem,omitempty"`
}

// SchedulePage is the reply to a request for a list of schedules.
type SchedulePage struct {
	Items []Schedule `json:"items"`
	Next  string     `json:"next,omitempty"`
}
