//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/internal/procnet"
)

// NetworkProblem returns why instances share the host's network, where no rules apply. It
// returns "" if each has its own.
func (s *Sandbox) NetworkProblem() string { return s.networkProblem }

// Network returns the instance's link, which closes when the instance exits. It is nil
// without Config.Gateway or with a NetworkProblem.
func (p *Process) Network() *network.Link { return p.link }

// Listeners returns the addresses on which the instance accepts TCP connections. It returns none if the
// instance shares the machine's network.
func (p *Process) Listeners() []netip.AddrPort {
	pids := p.living()
	if p.link == nil || len(pids) == 0 {
		return nil
	}
	return procnet.Listeners(fmt.Sprint("/proc/", pids[len(pids)-1]))
}

// Unread is [network.Link.Unread].
func (p *Process) Unread(server, client netip.AddrPort) int { return p.link.Unread(server, client) }

// sendSockets adds the steps that open the gateway's sockets in the instance's network
// namespace and pass them to the daemon.
func (p *plan) sendSockets() {
	s := p.script
	var fds []int
	for _, socket := range p.sockets {
		fd := p.add(p.files[p.null]) // reserves a number
		fds = append(fds, fd)
		s.sys("open gateway socket", unix.SYS_SOCKET, uintptr(socket.Domain), uintptr(socket.Type), uintptr(socket.Protocol))
		s.sys("move gateway socket", unix.SYS_DUP3, nextDescriptor, uintptr(fd), 0)
		s.sys("close gateway socket", unix.SYS_CLOSE, nextDescriptor)
	}
	rights := unix.UnixRights(fds...)
	iov := s.words(uint64(s.str("N")), 1)
	message := s.words(0, 0, uint64(iov), 1, uint64(s.put(rights)), uint64(len(rights)), 0) // struct msghdr
	s.sys("send gateway sockets", unix.SYS_SENDMSG, uintptr(p.report), message, 0)
	for _, fd := range fds {
		s.sys("drop gateway socket", unix.SYS_DUP3, uintptr(p.null), uintptr(fd), 0)
	}
}

// connect receives the shim's sockets and sets up its network, while the shim builds its
// file system. The shim waits for the result before it executes anything.
func (s *Sandbox) connect(p *Process, report int, pl *plan) error {
	if err := setReadTimeout(report); err != nil {
		return err
	}
	_, fds, err := p.readMessage(report, pl.script, 0)
	if err != nil {
		return err
	}
	if len(fds) != len(pl.sockets) {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		return fmt.Errorf("receive gateway sockets: %w", unix.EMFILE)
	}
	if p.link, err = s.cfg.Gateway.Connect(fds); err != nil {
		_ = p.jail.net.Close() // partly configured, so not reusable
		p.jail.net = nil
		return fmt.Errorf("connect the network: %w", err)
	}
	if pl.spec.Network != nil {
		p.link.Assign(*pl.spec.Network)
	}
	// If the shim has failed meanwhile, its report says why.
	_ = unix.Sendto(report, []byte{'N'}, unix.MSG_NOSIGNAL, nil)
	return nil
}

func setReadTimeout(fd int) error {
	timeout := unix.NsecToTimeval(setupTimeout.Nanoseconds())
	return os.NewSyscallError("setsockopt", unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout))
}

// parseControl returns the sender's process id and the descriptors of a message.
func parseControl(oob []byte) (pid int, fds []int) {
	messages, _ := unix.ParseSocketControlMessage(oob) // the kernel wrote them
	for i, m := range messages {
		if m.Header.Type == unix.SCM_CREDENTIALS {
			pid = int(int32(binary.NativeEndian.Uint32(m.Data)))
		} else {
			fds, _ = unix.ParseUnixRights(&messages[i])
		}
	}
	return pid, fds
}
