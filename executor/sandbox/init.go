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
//
// A health check must run in the same namespaces, which the runtime cannot enter either. So a second
// child, the spawner, enters them, confines itself, and then forks on request. Entering a PID namespace
// affects only later children, so the image's processes can neither see nor signal the spawner.

// forkInit adds both forks, and returns a function that adds the children's steps.
func (p *plan) forkInit() (children func()) {
	s := p.script
	s.sys("fork the image's process 1", unix.SYS_CLONE, unix.CLONE_NEWPID|uintptr(unix.SIGCHLD), 0, 0, 0, 0)
	s.sys("fork the spawner", unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0)
	forks := len(s.steps) - 2
	return func() {
		exit := s.next()
		s.sys("exit", unix.SYS_EXIT_GROUP, 0)
		s.steps[forks].target = s.next()
		p.prepareInit(exit)
		s.steps[forks+1].target = s.next()
		p.spawn(exit)
	}
}

// keepSocket replaces the daemon's socket with the runtime's, so that failures are reported there.
// It closes the other descriptors, and starts a session.
func (p *plan) keepSocket(descriptor int) {
	s := p.script
	socket := uintptr(p.report)
	s.sys("keep the runtime's socket", unix.SYS_DUP3, uintptr(descriptor), socket, unix.O_CLOEXEC)
	s.sys("close the first descriptors", unix.SYS_CLOSE_RANGE, 3, socket-1, 0)
	s.sys("close the last descriptors", unix.SYS_CLOSE_RANGE, socket+1, 1<<32-1, 0)
	s.sys("start the program's session", unix.SYS_SETSID)
}

// awaitRuntime waits for one byte, and jumps to exit if the runtime has closed its socket.
func (p *plan) awaitRuntime(exit label) {
	p.script.sys("wait for the runtime", unix.SYS_READ, uintptr(p.report), p.script.words(0), 1).target = exit
}

// prepareInit adds the steps of the nested process 1.
func (p *plan) prepareInit(exit label) {
	s := p.script
	p.keepSocket(p.add(p.spec.Init))
	p.awaitRuntime(exit)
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
	}
	p.confineInImage()
	p.execRequest()
}

// spawn adds the steps of the spawner.
func (p *plan) spawn(exit label) {
	s := p.script
	socket := uintptr(p.report)
	const first, second = 3, 4 // the lowest free descriptors, because the runtime's files lie below the socket
	p.keepSocket(p.add(p.spec.Spawner))
	s.sys("open process 1", unix.SYS_PIDFD_OPEN, initproc.Pid, 0)
	p.awaitRuntime(exit)
	namespaces := uintptr(unix.CLONE_NEWPID | unix.CLONE_NEWNS)
	if p.mode.uids {
		namespaces |= unix.CLONE_NEWUSER // fails unless process 1 has left the daemon's
	}
	s.sys("join process 1", unix.SYS_SETNS, first, namespaces)
	p.confineInImage()

	reply := s.put(make([]byte, initproc.ReportSize))
	space := unix.CmsgSpace(2 * 4)
	iov := s.words(uint64(reply), initproc.ReportSize)
	message := s.words(0, 0, uint64(iov), 1, uint64(s.put(make([]byte, space))), uint64(space), 0) // struct msghdr
	again := s.next()
	s.sys("close the last request", unix.SYS_CLOSE_RANGE, first, second, 0)
	s.sys("wait for a request", unix.SYS_RECVMSG, socket, message, 0).target = exit
	s.sys("fork for the runtime", unix.SYS_CLONE, unix.CLONE_PARENT|unix.CLONE_PARENT_SETTID|uintptr(unix.SIGCHLD), 0, reply, 0, 0).optional = true
	fork := len(s.steps) - 1
	sent := s.sys("report the pid", unix.SYS_WRITE, socket, reply, initproc.ReportSize)
	sent.want = initproc.ReportSize
	sent.target = again
	s.sys("exit", unix.SYS_EXIT_GROUP, 0)

	s.steps[fork].target = s.next()
	s.sys("set stdout", unix.SYS_DUP3, second, 1, 0)
	s.sys("set stderr", unix.SYS_DUP3, second, 2, 0)
	p.keepSocket(first)
	p.awaitRuntime(exit)
	p.execRequest()
}

// confineInImage gives a process in the image's namespaces the restrictions of pid 2.
func (p *plan) confineInImage() {
	s := p.script
	if p.mode.uids {
		s.identity(0)
	}
	s.dropCapabilities(imageCapabilities)
	s.noNewPrivs()
	s.filter(p.filter)
}

// execRequest adds the steps that read an [initproc.Program] and execute it.
func (p *plan) execRequest() {
	s := p.script
	socket := uintptr(p.report)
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
}
