// Package raftlog keeps one member's part of a Raft group on disk: the log, the term and vote,
// and the snapshots. It checksums all of them, and a mark reveals files that are missing or stale.
//
// A Store holds the files. A Watch wraps it to notice a slow or full disk, and NewCache keeps the
// newest entries in memory. Adapter and DiskAdapter connect a state machine to the snapshots.
// StartOver and Salvage replace a damaged directory.
//
// The package never talks to other nodes; see package raftgroup.
//
// A mark is a file that records how much a group has synced.
package raftlog
