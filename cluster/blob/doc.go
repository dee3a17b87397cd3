// Package blob is Covey's content-addressed store. It holds function code, large
// payloads and objects, keyed by SHA-256.
//
// It guarantees that:
//
//   - Put returns only after the blob and its directory are fsynced on min(2, nodes)
//     owners. Repair later raises that to three.
//   - Every read is verified, block by block. Corrupt data is never served to callers
//     or to other nodes: the file is quarantined and another replica takes over.
//   - After a crash, a blob is either complete or absent. Staging files are deleted
//     when the store opens.
//   - A full disk fails only the calls that hit it. The store recovers without a
//     restart once space is freed.
//
// A blob's owners are the first three nodes in an injected ring order. Each node
// fetches the referenced blobs that it owns but lacks, which restores replication after
// an owner is removed or has been unreachable for ten minutes. Replicas on other nodes
// are caches and are kept only for code. Unreferenced blobs are deleted after a day, or
// within seconds if the disk is low. All periods use the monotonic clock. A
// daily scrub rereads every file, and quarantines and refetches corrupt ones.
//
// With a [Remote], that store replaces the replicas. Put returns once the blob is there, and the
// disk is a cache that evicts only what the remote store has. See docs/adr/0041-s3-blob-store.md.
//
// The package does no networking. It calls an injected Transport, whose server side
// calls the Serve methods.
package blob
