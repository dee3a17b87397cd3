// Package ledger defines the messages between the end-to-end tests and their function.
// Before doing any work, the function records each execution in two places, at least
// one of which survives any fault. The first is a file in the instance's private
// directory, which the test keeps open and which does not depend on the node. The
// second is the function's log, which the node keeps after a clean exit removes that
// directory.
//
// The package imports only the standard library, to keep the function small.
package ledger
