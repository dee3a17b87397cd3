//go:build linux && (amd64 || arm64)

package sandbox

import (
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/initproc"
)

// A web image's program expects to be process 1. The runtime that starts it cannot create a PID
// namespace, because the filter forbids that. So pid 2 forks a child into a nested one while it
// still has privileges. That child waits until the image has become the root, mounts a /proc of
// its own, and confines itself like pid 2. Only then does it read what to execute.

// forkInit adds the fork, and returns a function that adds the child's steps.
func (p *plan) forkInit() (child func()) {
	s := p.script
	s.sys("fork the image's process 1", unix.SYS_CLONE, unix.CLONE_NEWPID|uintptr(unix.SIGCHLD), 0, 0, 0, 0)
	fork := len(s.steps) - 1
	return func() {
		s.steps[fork].target = s.next()
		p.awaitProgram()
	}
}

// awaitProgram adds the steps of the nested process 1. Its socket replaces the daemon's, so
// it reports failures to the runtime.
func (p *plan) awaitProgram() {
	s, socket := p.script, uintptr(p.report)
	s.sys("keep the runtime's socket", unix.SYS_DUP3, uintptr(p.add(p.spec.Init)), socket, unix.O_CLOEXEC)
	s.sys("close the first descriptors", unix.SYS_CLOSE_RANGE, 3, socket-1, 0)
	s.sys("close the last descriptors", unix.SYS_CLOSE_RANGE, socket+1, 1<<32-1, 0)
	s.sys("start the program's session", unix.SYS_SETSID)
	s.sys("wait for the runtime", unix.SYS_READ, socket, s.words(0), 1)
	wait := len(s.steps) - 1

	const users = 3 // the lowest free descriptor
	s.sys("copy mounts", unix.SYS_UNSHARE, unix.CLONE_NEWNS)
	if p.mode.uids {
		s.sys("open the runtime's user namespace", unix.SYS_OPENAT, atCWD, s.str("/proc/2/ns/user"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		// Within a user namespace, the kernel mounts a /proc only while another is mounted.
		s.sys("drop the outer proc", unix.SYS_UMOUNT2, s.str("/proc"), unix.MNT_DETACH)
	}
	s.mountProc("/proc", p.layout.proc)
	if p.mode.uids {
		s.sys("join user namespace", unix.SYS_SETNS, users, unix.CLONE_NEWUSER)
		s.identity(0)
	}
	s.dropCapabilities(imageCapabilities)
	s.noNewPrivs()
	s.filter(p.filter)

	calls := []uintptr{unix.SYS_SETGROUPS, unix.SYS_SETGID, unix.SYS_SETUID, unix.SYS_CHDIR, unix.SYS_EXECVE}
	first := s.next() + label(len(calls)) + 1
	for i := range calls {
		const args = 8 // their offset in a step
		s.sys("read arguments", unix.SYS_RECVFROM, socket, s.at(first+label(i))+args, initproc.ArgsSize, unix.MSG_WAITALL)
	}
	s.sys("read the program", unix.SYS_RECVFROM, socket, initproc.DataAddress, initproc.DataSize, unix.MSG_WAITALL)
	for _, call := range calls {
		s.sys("start the program", call)
	}
	s.steps[wait].target = s.next() // the runtime has closed its socket
	s.sys("exit", unix.SYS_EXIT_GROUP, 0)
}
