package wire

import (
	"time"
)

// Source is a queue, topic, bus, stream, bucket or table.
type Source struct {
	// Kind is one of these words.
	Kind string `json:"kind"`
	App  string `json:"app"`
	Name string `json:"name"`
	SourceSpec
	// Revision changes with each change, and is the ETag of the source.
	Revision uint64    `json:"revision"`
	Created  time.Time `json:"created"`
	Updated  time.Time `json:"updated"`
	// Triggers are the names of those that get its events.
	Triggers []string `json:"triggers,omitempty"`
}

// Trigger is the binding of a function to where its events come from.
type Trigger struct {
	App  string `json:"app"`
	Name string `json:"name"`
	TriggerSpec
	// Revision changes with each change, and is the ETag of the trigger.
	Revision uint64    `json:"revision"`
	Created  time.Time `json:"created"`
	Updated  time.Time `json:"updated"`
	// Warnings are for the person who made or changed it.
	Warnings []string `json:"warnings,omitempty"`
}

// Switch is the body of a request that turns something on or off.
type Switch struct {
	On bool `json:"on"`
}

// ReplayRequest has a trigger get events again.
type ReplayRequest struct {
	// From is "all", or a time in RFC 3339.
	From string `json:"from"`
}
