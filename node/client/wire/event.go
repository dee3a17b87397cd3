package wire

import (
	"time"
)

// Event is what happened, with its content.
type Event struct {
	ID string `json:"id,omitempty"`
	// Key puts events with the same one in order.
	Key         string `json:"key,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	// Attributes are facts about the event. Those with a meaning are type, source,
	// subject and trace.
	Attributes map[string]string `json:"attributes,omitempty"`
	// Text is the content if it is text, as JSON is; Bytes, in base64, any other one.
	Text  string `json:"text,omitempty"`
	Bytes []byte `json:"bytes,omitempty"`
	// Size is set instead of a content that is too large to be listed.
	Size int64     `json:"size,omitempty"`
	Time time.Time `json:"time,omitzero"`
}

// Content returns what the event holds, from wherever it is.
func (e *Event) Content() []byte {
	if e.Bytes != nil {
		return e.Bytes
	}
	return []byte(e.Text)
}

// Publication is an event that is to be published.
type Publication struct {
	Event
	// DelayMS holds a message of a queue back; absent means as long as the queue does.
	DelayMS *int64 `json:"delay_ms,omitempty"`
	// Dedup makes a second event with the same one disappear for ten minutes.
	Dedup string `json:"dedup,omitempty"`
}

// PublishRequest publishes all of its events or none.
type PublishRequest struct {
	Events []Publication `json:"events"`
}

// Published says where an event went.
type Published struct {
	ID string `json:"id"`
	// Position is the place in the queue or stream.
	Position  uint64 `json:"position"`
	Duplicate bool   `json:"duplicate,omitempty"`
}

// StreamRecord is an event of a topic, bus, stream, bucket or table.
type StreamRecord struct {
	Position uint64 `json:"position"`
	Event
}

// StreamRecords are some records in order, and where to go on.
type StreamRecords struct {
	Items []StreamRecord `json:"items"`
	Next  uint64         `json:"next"`
}

// ReceiveRequest asks a queue for messages.
type ReceiveRequest struct {
	// Max messages, 1 by default; the request waits up to WaitMS for the first.
	Max    int32 `json:"max,omitempty"`
	WaitMS int64 `json:"wait_ms,omitempty"`
	// VisibilityTimeoutMS is how long they are the receiver's; default is the queue's.
	VisibilityTimeoutMS int64 `json:"visibility_timeout_ms,omitempty"`
}

// Received is a message that is the receiver's until it is settled or its time is over.
type Received struct {
	// Lease identifies this delivery in a Settlement.
	Lease   string    `json:"lease"`
	Attempt uint32    `json:"attempt"`
	Until   time.Time `json:"until"`
	// Reason is why the attempt before failed.
	Reason string `json:"reason,omitempty"`
	Event
}

// SettleRequest ends leases, all or none.
type SettleRequest struct {
	Leases []Settlement `json:"leases"`
}

// Settlement says what became of a received message.
type Settlement struct {
	Lease string `json:"lease"`
	// Verdict is "done", "retry" (after DelayMS), "release" (given back unused) or "dead".
	Verdict string `json:"verdict"`
	DelayMS int64  `json:"delay_ms,omitempty"`
	Reason  string `json:"reason,omitempty"`
}

// Backlog is what waits in an app, and what its streams hold.
type Backlog struct {
	Queues  []QueueStatus  `json:"queues"`
	Streams []StreamStatus `json:"streams"`
}

// QueueStatus counts the messages of a queue. Queues that nobody made are those of
// triggers, of functions' asynchronous calls, and of what is sent to URLs.
type QueueStatus struct {
	// Kind is "queue", "trigger", "async" or "send", and Name that of the queue, trigger
	// or function.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Ready messages wait for nobody but a worker, Delayed ones for their time; Leased ones
	// are at work, and Dead ones were given up.
	Ready   uint64 `json:"ready"`
	Delayed uint64 `json:"delayed"`
	Leased  uint64 `json:"leased"`
	Dead    uint64 `json:"dead"`
	Bytes   uint64 `json:"bytes"`
	// Oldest is when the oldest message that is not dead was accepted.
	Oldest time.Time `json:"oldest,omitzero"`
}

// StreamStatus is how much a source's stream holds, and how far each trigger is.
type StreamStatus struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	Bytes uint64 `json:"bytes"`
	// Triggers have seen the records up to a position.
	Triggers map[string]uint64 `json:"triggers,omitempty"`
}

// StoredEvent is a message of a queue as people look at it.
type StoredEvent struct {
	Seq     uint64 `json:"seq"`
	Attempt uint32 `json:"attempt"`
	// State is "ready", "delayed", "leased" or "dead".
	State     string    `json:"state"`
	NotBefore time.Time `json:"not_before,omitzero"`
	// Reason is why the last attempt failed, or why the message was given up.
	Reason string `json:"reason,omitempty"`
	// Node has the message while it is leased.
	Node string `json:"node,omitempty"`
	Event
}

// StoredEvents are some messages of a queue.
type StoredEvents struct {
	Items []StoredEvent `json:"items"`
	// More says that others follow the last one.
	More bool `json:"more,omitempty"`
}

// Selection names messages of a queue; none means all.
type Selection struct {
	Seqs []uint64 `json:"seqs,omitempty"`
	// Dead means the dead letters, when messages are purged.
	Dead bool `json:"dead,omitempty"`
}

// Moved says how many messages a purge or a redrive found.
type Moved struct {
	Moved uint64 `json:"moved"`
}
