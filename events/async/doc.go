// Package async takes the calls that nobody waits for, and tells what became of them.
//
// A call that was accepted is on the disks of a majority. It waits in the queue of its
// function until package dispatch works it off, and can be asked for by its id until a
// day after its end.
package async
