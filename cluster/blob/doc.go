// Package blob is Covey's content-addressed store. It holds function code, large
// payloads and objects, keyed by SHA-256.
//
// It guarantees that:
//
//   - Put writes to three owners, and returns once the blob and its directory are fsynced on
//     two of them. With five voters it waits for all three, and a single node has only one.
//     A [Transient] blob gets no more than those. The writer sends one copy, which the owners pass on.
//   - A transfer fails only when it stops moving.
//   - Every read is verified, block by block. Corrupt data is never served to callers
//     or to other nodes: the file is quarantined and another replica takes over.
//   - After a crash, a blob is either complete or absent. Staging files are deleted
//     when the store opens.
//   - A full disk fails only the calls that hit it. The store recovers without a
//     restart once space is freed.
//
// A blob's owners are the first three nodes in an injected ring order. One node takes a [Census]
// of the replicas, and has owners fetch what they lack. It replaces an owner that is leaving, is
// full or has been unreachable for 30 s. Replicas on other nodes are caches and are kept only for
// code. Unreferenced blobs are deleted after a day, or within seconds if they take 64 MiB or the disk is low.
// All periods use the monotonic clock. A daily scrub rereads every file, and quarantines corrupt ones.
//
// A blob is lost only if every member says that it has no replica. While any does not
// respond, the blob is unavailable. See cluster/blob/DESIGN.md.
//
// A node with [Config.CacheOnly] is not a member in this sense. It reads and writes through the
// owners, and other nodes ask it only for what it is writing, or for its cached code.
//
// With a [Remote], that store replaces the replicas. Put returns once the blob is there, and the
// disk is a cache that evicts only what the remote store has. See cluster/blob/DESIGN.md.
//
// The package does no networking. It calls an injected Transport, whose server side
// calls the Serve methods.
package blob
