// Package bucket stores objects. Their data lives in the blob store, and their metadata
// in the bucket's keyspace. A write or delete commits in the same transaction as its
// change record, so every change produces exactly one record.
//
// Data is streamed and never held in memory in full. Small objects are stored inline.
// Larger ones are split into pieces, so a node can start serving an object before it
// has fetched all of it. A copy shares its source's pieces.
//
// Callers are responsible for checking that a bucket exists and for authorization.
package bucket
