// Package compat tests the promises of docs/reference/compatibility.md.
//
// Each folder in testdata belongs to a release, and `make freeze` writes it. Its text files list
// facts about formats and protocols, one on each line. Today's code may add facts, but must keep
// those. Its cluster.zip holds a real data directory and a backup, which today's code must open
// and use. The keys in it protect nothing else.
//
// format-1.zip is such a file of commit 3f49a358, and groups.zip one of the first build with groups, whose event store
// has further buckets in the same format. progress.zip is one of commit 5b2966a6, which also has a call's progress and a
// waived file. None of these files is ever written again: a new format adds a folder.
package compat
