package wire

import (
	"time"
)

// Event is a payload with its metadata.
type Event struct {
	ID string `json:"id,omitempty"`
	// Key is the ordering key. Events with the same key are delivered in order.
	Key         string `json:"key,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	// Group and Priority are only for a queue's messages. They work as for a call; see [CallOptions].
	Group    string `json:"group,omitempty"`
	Priority string `json:"priority,omitempty" enum:"high,normal,low"`
	// Attributes is metadata. The platform interprets type, source, subject and trace.
	Attributes map[string]string `json:"attributes,omitempty"`
	// Text holds a textual payload such as JSON. Bytes holds any other payload, in
	// base64.
	Text  string `json:"text,omitempty"`
	Bytes []byte `json:"bytes,omitempty"`
	// Size replaces a payload that is too large to list.
	Size int64     `json:"size,omitempty"`
	Time time.Time `json:"time,omitzero"`
}

// Content returns the payload from Text or Bytes.
func (e *Event) Content() []byte {
	if e.Bytes != nil {
		return e.Bytes
	}
	return []byte(e.Text)
}

// Publication is an event to publish.
type Publication struct {
	Event
	// DelayMS delays a queue message. It defaults to the queue's delay.
	DelayMS *int64 `json:"delay_ms,omitempty"`
	// Dedup suppresses later events with the same value for ten minutes.
	Dedup string `json:"dedup,omitempty"`
	// Replace makes a queue's message take the place of the waiting one with its Dedup. If none waits, it is added.
	Replace bool `json:"replace,omitempty"`
}

// PublishRequest publishes events atomically.
type PublishRequest struct {
	Events []Publication `json:"events"`
}

// Published acknowledges a published event.
type Published struct {
	ID string `json:"id"`
	// Position is the sequence number in the queue or stream.
	Position  uint64 `json:"position"`
	Duplicate bool   `json:"duplicate,omitempty"`
}

// StreamRecord is an event of a topic, bus, stream, bucket or table.
type StreamRecord struct {
	Position uint64 `json:"position"`
	Event
}

// StreamRecords is a page of records and the position of the next page.
type StreamRecords struct {
	Items []StreamRecord `json:"items"`
	Next  uint64         `json:"next"`
}

// BodyLimit is a node's --max-body.
type BodyLimit struct {
	MaxBytes int64 `json:"max_bytes"`
}

// ReceiveRequest asks a queue for messages.
type ReceiveRequest struct {
	// Max messages, 1 by default; the request waits up to WaitMS for the first.
	Max    int32 `json:"max,omitempty"`
	WaitMS int64 `json:"wait_ms,omitempty"`
	// VisibilityTimeoutMS is the lease duration. It defaults to the queue's setting.
	VisibilityTimeoutMS int64 `json:"visibility_timeout_ms,omitempty"`
}

// Received is a message that is leased until it is settled or its visibility timeout
// expires.
type Received struct {
	// Lease identifies this delivery in a Settlement.
	Lease   string    `json:"lease"`
	Attempt uint32    `json:"attempt"`
	Until   time.Time `json:"until"`
	// Reason is why the previous attempt failed.
	Reason string `json:"reason,omitempty"`
	Event
}

// SettleRequest settles leases atomically.
type SettleRequest struct {
	Leases []Settlement `json:"leases"`
}

// Settlement reports the outcome of a received message.
type Settlement struct {
	Lease string `json:"lease"`
	// Verdict is "done", "retry" (after DelayMS), "release" (returned unprocessed) or
	// "dead".
	Verdict string `json:"verdict" enum:"done,retry,release,dead"`
	DelayMS int64  `json:"delay_ms,omitempty"`
	Reason  string `json:"reason,omitempty"`
}

// Backlog holds the sizes of an app's queues and streams.
type Backlog struct {
	Queues  []QueueStatus  `json:"queues"`
	Streams []StreamStatus `json:"streams"`
}

// QueueStatus counts a queue's messages. Besides user queues, there are internal queues
// for triggers, asynchronous calls and deliveries to URLs.
type QueueStatus struct {
	// Kind is "queue", "trigger", "async" or "send". Name identifies the queue, trigger
	// or function.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Ready messages can be delivered now, and Delayed ones are not yet due. Leased
	// messages are in flight, and Dead ones are dead-lettered.
	Ready   uint64 `json:"ready"`
	Delayed uint64 `json:"delayed"`
	Leased  uint64 `json:"leased"`
	Dead    uint64 `json:"dead"`
	Bytes   uint64 `json:"bytes"`
	// HeldBy names what keeps the ready messages of a trigger waiting, and Hold explains it in words.
	HeldBy string `json:"held_by,omitempty" enum:"paused,concurrency,rate,groups,window,nodes"`
	Hold   string `json:"hold,omitempty"`
	// Oldest is when the oldest live message was accepted.
	Oldest time.Time `json:"oldest,omitzero"`
}

// StreamStatus reports a stream's size and the progress of its triggers.
type StreamStatus struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	Bytes uint64 `json:"bytes"`
	// Triggers maps each trigger to the last position that it has read.
	Triggers map[string]uint64 `json:"triggers,omitempty"`
}

// StoredEvent is a queue message with its delivery state.
type StoredEvent struct {
	Seq     uint64 `json:"seq"`
	Attempt uint32 `json:"attempt"`
	// State is "ready", "delayed", "leased" or "dead".
	State     string    `json:"state" enum:"ready,delayed,leased,dead"`
	NotBefore time.Time `json:"not_before,omitzero"`
	// Reason is why the last attempt failed or the message was dead-lettered.
	Reason string `json:"reason,omitempty"`
	// Node holds the lease, if any.
	Node string `json:"node,omitempty"`
	Event
}

// StoredEvents is a page of queue messages.
type StoredEvents struct {
	Items []StoredEvent `json:"items"`
	// More is set if there is another page.
	More bool `json:"more,omitempty"`
}

// Selection selects queue messages. Empty Seqs selects all.
type Selection struct {
	Seqs []uint64 `json:"seqs,omitempty"`
	// Group selects the messages of one group, instead of Seqs.
	Group string `json:"group,omitempty"`
	// Cause selects the dead letters with one cause, as a [Survey] names it, instead of Seqs.
	Cause string `json:"cause,omitempty"`
	// Dead makes a purge apply to dead letters.
	Dead bool `json:"dead,omitempty"`
}

// Moved is the number of messages purged, redriven or made due.
type Moved struct {
	Moved uint64 `json:"moved"`
}
