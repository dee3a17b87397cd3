// Package integration follows the README, the tutorials and the guides as a reader would,
// against real nodes. Each page runs as one bash script in its own network namespace, so
// it can use the default ports. Unless a page starts `covey dev`, the test starts it.
//
// The info string of a code block says what the test does with it:
//
//	sh             run it; every command must succeed
//	sh retry       run it until it succeeds, for results that arrive asynchronously
//	sh background  start it and go on, as a reader does in another terminal
//	sh manual      leave it out; it must not contain a covey command
//
// The test reads files and results as the reader sees them. A block below a line with only **`PATH`** is written to
// that path. If the line "The output includes:" and a block of text follow a command, its output must contain each
// line of that block. Spacing may differ, and … stands for any text.
//
// The comment "test: COMMANDS" performs a step that the page describes in prose, with the functions in testdata/reader.sh.
package integration
