// Package store is the state of the events group on disk: queues, streams and items in
// one bbolt file, changed by the entries of the group's log and by nothing else. It is a
// pure function of that log: it knows no clock, no chance and no configuration, so every
// member of the group holds the same.
//
// # What is where
//
// A queue has two shelves, one for messages that wait and one for dead letters. Shelves,
// streams and spaces have ids that are never used twice, and all contents lie under these
// ids in a few flat buckets. To empty or drop something is to forget its id; what lies
// under it is cleared a little with each transaction, so that a million messages hold
// nobody up.
//
// A message that came from a stream is stored there only. The queues that have it count
// as uses of the record, which is kept until the stream has trimmed it and the last use
// is gone.
//
// # Promises
//
// Apply changes the state by all of its entries or by none. They reach the disk later, with
// many others and together with the index of the last one: after a crash the log is applied
// again from there, so it must be kept until Sync has returned. A transaction that is
// refused changes nothing but the time. Reads are consistent in themselves and see all that
// was applied.
//
// Claims are not here: who works on what is in the leader's memory. A claim is good for a
// settlement while its message waits with the claim's attempt.
package store
