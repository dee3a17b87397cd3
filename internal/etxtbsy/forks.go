// Package etxtbsy prevents "text file busy" errors when executing a newly written file.
//
// Between fork and exec, a child holds copies of its parent's descriptors, even ones
// that the parent has since closed. The kernel refuses to execute a file that any
// process has open for writing.
package etxtbsy

import "syscall"

// Settle waits until the given files, which this process has written and closed, can be
// executed. It usually takes less than a millisecond, and at most a second per file. It
// is safe for concurrent use.
func Settle(paths ...string) {
	// Go holds ForkLock until the child has called exec. The kernel closes the child's
	// descriptors a moment later.
	syscall.ForkLock.Lock()
	//lint:ignore SA2001 the lock is taken to wait for its present holders
	syscall.ForkLock.Unlock()
	for _, path := range paths {
		awaitWriters(path)
	}
}
