// Package integration follows the README, the tutorial and the guides as a reader would,
// against real nodes. Each page runs as one bash script in its own network namespace, so
// it can use the default ports. Unless a page starts `covey dev`, the test starts it.
//
// The info string of a code block says what the test does with it:
//
//	sh             run it; every command must succeed
//	sh retry       run it until it succeeds, for results that arrive asynchronously
//	sh background  start it and go on, as a reader does in another terminal
//	sh manual      leave it out; it must not contain a covey command
//	LANG file=PATH write it to PATH
//
// Two kinds of HTML comment are invisible to readers. "expect: TEXT" checks the output of
// the block above it. "test: COMMANDS" performs a step that the page describes in prose,
// with the functions in testdata/reader.sh.
package integration
