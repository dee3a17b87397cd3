package etxtbsy

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	firstPause = 20 * time.Microsecond
	lastPause  = time.Millisecond
	mostWait   = time.Second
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
	pause := firstPause
	for waited := time.Duration(0); waited < mostWait; waited += pause {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
		if !errors.Is(err, unix.EAGAIN) {
			break
		}
		time.Sleep(pause)
		pause = min(2*pause, lastPause)
	}
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // fails harmlessly without a lease
}
