//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Network namespaces are expensive: creating one takes longer than the rest of a start,
// and destroying one takes longer still. A namespace is therefore reused if it has no
// sockets, whether open, in TIME_WAIT or passed to another process. An instance can
// leave no other state, because it lacks the capabilities to change interfaces, routes
// or settings.

// freshNet moves the calling thread into an empty network namespace, reusing one if
// possible, and returns its descriptor.
func (b *jailPool) freshNet() (*os.File, error) {
	for {
		select {
		case ns := <-b.used:
			if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil && netnsIsEmpty() {
				return ns, nil
			}
			_ = ns.Close()
		default:
			return newNetNamespace()
		}
	}
}

// netnsIsEmpty reports whether the calling thread's network namespace has no sockets.
func netnsIsEmpty() bool {
	text, err := os.ReadFile("/proc/thread-self/net/sockstat")
	return err == nil && noSockets(string(text))
}

// noSockets reports whether sockstat shows no sockets in use and none in TIME_WAIT.
func noSockets(sockstat string) bool {
	used, waiting := false, false
	for line := range strings.Lines(sockstat) {
		fields := strings.Fields(line)
		for i := 1; i+1 < len(fields); i += 2 {
			switch fields[0] + fields[i] {
			case "sockets:used":
				used = fields[i+1] == "0"
			case "TCP:tw":
				waiting = fields[i+1] == "0"
			}
		}
	}
	return used && waiting
}

// newNetNamespace moves the calling thread into a new network namespace, brings up
// loopback and returns the namespace's descriptor.
func newNetNamespace() (*os.File, error) {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return nil, os.NewSyscallError("unshare", err)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request); err != nil {
		return nil, os.NewSyscallError("set loopback up", err)
	}
	return os.Open("/proc/thread-self/ns/net")
}
