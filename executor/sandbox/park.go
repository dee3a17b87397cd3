//go:build linux && (amd64 || arm64)

package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// The fork, namespaces, mounts, uid change and seccomp filter do not depend on the
// instance, and together take longer than executing a small program. Each jail
// therefore has a parked shim that has already done them and waits, fully sandboxed,
// for an exec request. The request is one message with a second script and the
// instance's descriptors. That script renumbers the descriptors and executes the code.
// A parked shim costs two processes of a few pages each.
//
// Instances with custom limits or extra paths take the slow path,
// because they need privileges that a parked shim has dropped.

// parkedFiles is the maximum number of Spec.Files in an exec request.
const parkedFiles = 4

// errParkedGone means that a parked shim died before receiving its request. The caller
// can try another.
var errParkedGone = errors.New("the parked shim is gone")

// parkable reports whether a parked shim can run spec, whose defaults must be set.
func parkable(spec *Spec) bool {
	usualLimits := spec.Pids == defaultPids && spec.NoFile == DefaultNoFile && spec.TmpSize == max(defaultTmp, spec.Memory)
	mounts := len(spec.ReadPaths)+len(spec.WritePaths)+len(spec.Mounts) > 0 || spec.Scratch > 0 || spec.container()
	return usualLimits && !mounts && len(spec.Files) <= parkedFiles
}

// park starts a parked shim. Its Process takes ownership of the jail, even on error.
func (s *Sandbox) park(b *jail) error {
	p := s.newProcess(b)
	if err := s.enter(); err != nil {
		p.release()
		return err
	}
	defer s.running.Done()
	spec := &Spec{Instance: "parked"}
	setDefaults(spec)
	for range parkedFiles {
		spec.Files = append(spec.Files, s.null) // reserve these descriptor numbers
	}
	pl := s.planFor(b, spec)
	defer pl.close()
	pl.park = true
	if err := s.run(p, pl); err != nil {
		p.release()
		return err
	}
	b.parked = p
	return nil
}

// awaitGreeting waits until the shim is parked or reports a failure.
func (p *Process) awaitGreeting(fd int, script *script) error {
	if err := setReadTimeout(fd); err != nil {
		return err
	}
	_, _, err := p.readMessage(fd, script, 0)
	if errors.Is(err, unix.EAGAIN) {
		return fmt.Errorf("the shim did not park within %v", setupTimeout)
	}
	return err
}

// awaitExec adds the steps that wait for an exec request and jump to its script. If the
// daemon closes the socket instead, the shim exits.
func (p *plan) awaitExec() {
	s := p.script
	const maxFDs = 4 + parkedFiles // script, stdout, stderr, code and files
	control := s.put(make([]byte, unix.CmsgSpace(4*maxFDs)))
	iov := s.words(uint64(s.words(0)), 8)
	message := s.words(0, 0, uint64(iov), 1, uint64(control), uint64(unix.CmsgSpace(4*maxFDs)), 0) // struct msghdr
	receive := s.sys("wait for exec request", unix.SYS_RECVMSG, uintptr(p.report), message, unix.MSG_CMSG_CLOEXEC)
	receive.want = 0
	at := len(s.steps) - 1
	s.sys("read exec script", unix.SYS_READ, nextDescriptor, execScriptBase, scriptSize/2)
	follow := s.sys("run exec script", unix.SYS_GETPID)
	follow.want = 2 // this process is always pid 2
	follow.jump = execScriptBase + scriptHeader
	s.steps[at].target = s.next()
	s.sys("exit", unix.SYS_EXIT_GROUP, 0)
}

// execParked makes a parked shim execute spec. It returns the same errors as startIn,
// or errParkedGone.
func (s *Sandbox) execParked(p *Process, spec *Spec, probe bool) error {
	report := p.takeReport()
	if report < 0 {
		return errParkedGone
	}
	defer unix.Close(report)
	if p.link != nil && spec.Network != nil {
		p.link.Assign(*spec.Network)
	}
	p.limit.Store(spec.Memory)
	err := p.jail.cgroup.limit(spec.Memory, spec.Pids)
	if err == nil {
		err = p.growTmp(spec.Memory)
	}
	var script *script
	if err == nil {
		script, err = s.send(p, report, spec, probe)
	}
	if err == nil {
		err = p.await(report, script)
	}
	if errors.Is(err, unix.ECONNRESET) || errors.Is(err, os.ErrProcessDone) {
		err = errParkedGone // it died before reading the request
	}
	if err != nil {
		p.Kill()
	}
	return err
}

// send builds the exec script and sends it to the shim with the instance's descriptors.
func (s *Sandbox) send(p *Process, report int, spec *Spec, probe bool) (*script, error) {
	pl := s.planFor(p.jail, spec)
	pl.probe = probe
	pl.environment(s.mark(p))
	pl.script = newScriptAt(execScriptBase)
	files, err := pl.placeFiles(p.received, s.null)
	if err != nil {
		return nil, err
	}
	text, err := pl.script.encode(0) // the shim already has its report descriptor
	if err != nil {
		return nil, err
	}
	request, err := scriptFile(text)
	if err != nil {
		return nil, err
	}
	defer request.Close()
	rights := make([]int, 0, len(files)+1)
	for _, f := range append([]*os.File{request}, files...) {
		rights = append(rights, int(f.Fd()))
	}
	err = unix.Sendmsg(report, []byte{'O'}, unix.UnixRights(rights...), nil, unix.MSG_NOSIGNAL)
	if errors.Is(err, unix.EPIPE) || errors.Is(err, unix.ECONNRESET) {
		return nil, errParkedGone
	}
	return pl.script, os.NewSyscallError("sendmsg", err)
}

// placeFiles writes the exec script and returns the descriptors to send after it. In
// the shim, the script arrives as descriptor received and the others follow in order.
func (p *plan) placeFiles(received int, null *os.File) ([]*os.File, error) {
	s := p.script
	files := []*os.File{cmp.Or(p.spec.Stdout, null), cmp.Or(p.spec.Stderr, null)}
	files = append(files, p.spec.Files...)
	for i := range files { // 1, 2, 3 …
		s.sys("place descriptor", unix.SYS_DUP3, uintptr(received+1+i), uintptr(1+i), 0)
	}
	if p.spec.Code != nil {
		files = append(files, p.spec.Code)
		p.code = received + len(files)
		keep, err := isScript(p.spec.Code)
		if err != nil {
			return nil, err
		}
		if keep {
			after := 3 + len(p.spec.Files) // at worst this replaces /dev/null, which is no longer needed
			s.sys("keep code open", unix.SYS_DUP3, uintptr(p.code), uintptr(after), 0)
			p.code = after
		}
	}
	p.exec()
	return files, nil
}

// takeReport transfers ownership of the shim's socket to the caller. It returns -1 if
// the socket was already taken.
func (p *Process) takeReport() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	report := p.report
	p.report = -1
	return report
}
