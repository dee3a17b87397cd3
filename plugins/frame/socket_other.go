//go:build unix && !linux

package frame

import "syscall"

// recvFlags is zero because these systems cannot set close-on-exec atomically on
// receipt. They are used only for development.
const recvFlags = 0

func socketpair() ([2]int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fds[0])
		syscall.CloseOnExec(fds[1])
	}
	return fds, err
}
