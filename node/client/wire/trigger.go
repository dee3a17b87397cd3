package wire

import (
	"time"
)

// Source is a queue, topic, bus, stream, bucket or table.
type Source struct {
	// Kind is "queue", "topic", "bus", "stream", "bucket", "table", "postgres" or "outbox".
	Kind string `json:"kind"`
	App  string `json:"app"`
	Name string `json:"name"`
	SourceSpec
	// Revision changes on every update and serves as the ETag.
	Revision uint64    `json:"revision"`
	Created  time.Time `json:"created"`
	Updated  time.Time `json:"updated"`
	// Triggers names the triggers that receive the source's events.
	Triggers []string `json:"triggers,omitempty"`
}

// Trigger binds a function to an event source.
type Trigger struct {
	App  string `json:"app"`
	Name string `json:"name"`
	TriggerSpec
	// Revision changes on every update and serves as the ETag.
	Revision uint64    `json:"revision"`
	Created  time.Time `json:"created"`
	Updated  time.Time `json:"updated"`
	// Warnings is set in the response to a create or update.
	Warnings []string `json:"warnings,omitempty"`
	// Last is when a schedule last ran. Only lists have it, and only if the event store responds.
	Last time.Time `json:"last,omitzero"`
	// Next is when a schedule runs next. It is zero if no run is planned.
	Next time.Time `json:"next,omitzero"`
}

// ReplayRequest redelivers retained events to a trigger.
type ReplayRequest struct {
	// From is "all", or a time in RFC 3339.
	From string `json:"from"`
}
