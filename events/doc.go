// Package events defines the event system's interfaces and the names and limits of its
// queues, streams and keyspaces. Package events/broker implements it, and DESIGN.md follows an event to its function.
//
// # Model
//
// A queue holds messages until they are processed. A consumer leases a message and then
// settles it as done, to be retried, or dead, which moves it to the queue's dead
// letters. If a node dies, its leases expire and the messages are redelivered, so
// delivery is at least once.
//
// A stream retains records in order, independently of its readers. A subscription
// copies a stream's records to a queue, so each subscriber has its own pace, retries
// and dead letters. Topics, buses, buckets and tables all publish their events to
// streams.
//
// A keyspace holds items by key. One transaction can write items, append messages and
// settle leases, so a change and its event are committed atomically. An item can have a
// timer, which appends a message at a date.
//
// The data of a source or a trigger is named after its incarnation, so a late operation cannot
// reach a successor of the same name; see SourceName and events/store/DESIGN.md.
//
// # Guarantees
//
// A successful write is on disk on a majority of replicas. After an error that wraps
// errdefs.ErrOutcomeUnknown, the write may or may not have been applied. Retrying an append
// with the same Dedup key does not create a duplicate.
//
// The package does not depend on HTTP or on how functions run.
//
// # Terms
//
// An incarnation is one life of a source or a trigger, from its creation to its deletion.
package events
