// Package compat tests the promises of docs/reference/compatibility.md.
//
// Each folder in testdata belongs to a release, and `make freeze` writes it. Its text files list
// facts about formats and protocols, one on each line. Today's code may add facts, but must keep
// those. Its cluster.zip holds a real data directory and a backup, which today's code must open
// and use. The keys in it protect nothing else.
//
// The folder before-0.1 has only a cluster.zip, which no build can write again. Its sources have no
// incarnations, like those of a cluster that was upgraded from 6e642cdc.
package compat
