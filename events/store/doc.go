// Package store is the events group's state machine. It keeps queues, streams and items
// in one bbolt file. The state is a pure function of the Raft log: it uses no clock,
// randomness or configuration, so all replicas are identical. The leader checks limits and
// syntax with Admit, and its batch sizes and retention periods travel in each transaction.
//
// # Layout
//
// A queue has two message lists, one for live messages and one for dead letters. Lists,
// streams and keyspaces have IDs that are never reused, and their contents are keyed by
// these IDs in a few flat buckets. A purge or drop only discards the ID. The contents
// are then swept incrementally, so dropping a million messages does not block other
// writes.
//
// A list's messages are also indexed by line, which is their group and priority. A group has
// one record in its app, which counts its messages in each list and those that have ended.
//
// A message that came from a stream is stored only in the stream, and queues reference
// it. The record is deleted once it has been trimmed and the last reference is gone.
//
// # Guarantees
//
// Apply applies all of its entries or none. Changes are flushed to disk later in
// batches, together with the last applied index. After a crash the log is replayed from
// that index, so log entries must be kept until Sync returns. A refused transaction
// only advances the time. Each read is consistent, sees every applied entry, and waits for no write.
//
// Every read checks the keys and values that it touches. Open and Verify check the whole
// file. Once the store has found damage, all further calls fail.
//
// Leases are kept in the leader's memory, not here. The store accepts a settlement as
// long as the message is live and its attempt number matches the lease. end.go has all the ways in which a message ends.
package store
