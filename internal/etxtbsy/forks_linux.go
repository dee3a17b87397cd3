package etxtbsy

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	minBackoff = 20 * time.Microsecond
	maxBackoff = time.Millisecond
	maxWait    = time.Second
)

// awaitWriters waits until no process has the file open for writing, which is when the
// kernel grants a read lease (see F_SETLEASE in fcntl(2)). If leases are unsupported,
// it returns immediately.
func awaitWriters(path string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close() // read only
	delay := minBackoff
	for waited := time.Duration(0); waited < maxWait; waited += delay {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
		if !errors.Is(err, unix.EAGAIN) {
			break
		}
		backoff.SleepThread(delay)
		delay = min(2*delay, maxBackoff)
	}
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // fails harmlessly without a lease
}
