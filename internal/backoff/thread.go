package backoff

import (
	"time"

	"golang.org/x/sys/unix"
)

// SleepThread blocks the calling thread for d of real time, or until a signal arrives. Use it for short pauses while
// polling the kernel, such as for a lock that another process holds. With time.Sleep, a test in virtual time would
// skip the pauses, and take the waiting goroutine for one that has settled.
func SleepThread(d time.Duration) {
	timeout := unix.NsecToTimeval(d.Nanoseconds())
	_, _ = unix.Select(0, nil, nil, nil, &timeout) // it can only be interrupted, and the caller polls again
}
